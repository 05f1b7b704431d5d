package flotilla;

import flotilla.RoundTrip.Difference;
import flotilla.RoundTrip.Severity;
import java.io.File;
import java.lang.reflect.Method;
import java.net.InetSocketAddress;
import java.nio.ByteBuffer;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.Calendar;
import java.util.Comparator;
import java.util.Date;
import java.util.EnumMap;
import java.util.EnumSet;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.PriorityQueue;
import java.util.Properties;
import java.util.Queue;
import java.util.Random;
import java.util.Set;
import java.util.SortedMap;
import java.util.SortedSet;
import java.util.TimeZone;
import java.util.concurrent.Future;
import java.util.concurrent.PriorityBlockingQueue;

/** What JSON loses of the JDK's classes, whose fields {@link RoundTrip} cannot read. */
final class JdkValues {
    private JdkValues() {}

    /** Judges a value that does not equal its copy. Those that still mean the same are only logged. */
    static Difference ofUnequal(Object value, Object back) {
        if (value instanceof Calendar one && back instanceof Calendar other && offsetOf(one) != offsetOf(other)) {
            return new Difference(Severity.CHANGED, "", "JSON lacks its time zone; use a ZonedDateTime or an Instant");
        }
        if (value instanceof Path path && !path.isAbsolute() || value instanceof File file && !file.isAbsolute()) {
            return new Difference(Severity.DECLARED, "", "a relative path becomes absolute; use a String");
        }
        String origin = value.getClass().getPackageName();
        boolean isTime = value instanceof Date || value instanceof Calendar || value instanceof TimeZone
                || origin.startsWith("java.time") || origin.endsWith("jaxp.datatype");
        return new Difference(isTime || value instanceof InetSocketAddress ? Severity.DECLARED : Severity.CHANGED, "",
                "the format of its JSON changes a " + value.getClass().getSimpleName() + "; add a converter");
    }

    /** Judges a value that equals its copy. A buffer that was not flipped looks like one whose header was read. */
    static Difference ofEqual(Object value, Object back) {
        if (value instanceof ByteBuffer one && back instanceof ByteBuffer other && one.position() > other.position()) {
            return new Difference(Severity.IGNORED, "",
                    "JSON lacks the bytes before its position; call flip() after writing, or slice() to drop them");
        }
        return Difference.NONE;
    }

    /** Whether two values may differ, although neither their JSON nor {@code equals} shows that. */
    static boolean hidesState(Object value, Object back) {
        return value instanceof Future || value instanceof Random
                || value instanceof ByteBuffer one && back instanceof ByteBuffer other && one.order() != other.order();
    }

    /** Compares the codes and texts of two exceptions of one class, such as the state of an SQLException. */
    static boolean losesDetail(Object value, Object back) {
        for (Method getter : value.getClass().getMethods()) {
            if (getter.getDeclaringClass().isAssignableFrom(Throwable.class) || getter.getParameterCount() > 0
                    || !getter.getName().startsWith("get")) {
                continue;
            }
            try {
                Object detail = getter.invoke(value);
                if (RoundTrip.isScalar(detail) && !detail.equals(getter.invoke(back))) return true;
            } catch (ReflectiveOperationException e) {
                // The user's code cannot read it either.
            }
        }
        return false;
    }

    private static int offsetOf(Calendar time) {
        return time.getTimeZone().getOffset(time.getTimeInMillis());
    }

    /** Compares two maps or collections, apart from their elements. */
    static Difference ofBehavior(Object a, Object b) {
        if (comparatorOf(a) != null && comparatorOf(b) == null
                && (hasPriorities(b) || b instanceof SortedMap || b instanceof SortedSet)) {
            return new Difference(Severity.CHANGED, "", "JSON lacks its comparator; use a List or a plain Map");
        }
        if (hasPriorities(a) && b instanceof Queue && !hasPriorities(b)) {
            return new Difference(isInOrder((Queue<?>) a) ? Severity.IGNORED : Severity.CHANGED, "",
                    "it becomes a queue without priorities; use a sorted List");
        }
        if (a instanceof Properties one && b instanceof Properties other
                && !other.stringPropertyNames().containsAll(one.stringPropertyNames())) {
            return new Difference(Severity.CHANGED, "", "JSON lacks its defaults; copy them into it");
        }
        if (losesSpellings(keysOf(a), keysOf(b))) {
            return new Difference(Severity.UNREADABLE, "",
                    "it ignores case and its copy does not; use a plain Map or Set with lowercase keys");
        }
        if (a instanceof Set && b instanceof List) {
            return new Difference(Severity.REGROUPED, "", "a set becomes a list; declare it as a Set");
        }
        if (a instanceof SortedMap && !(b instanceof SortedMap) || a instanceof SortedSet && !(b instanceof SortedSet)) {
            return new Difference(Severity.IGNORED, "",
                    "its copy does not sort later additions; declare it as a SortedMap or a SortedSet, with no comparator");
        }
        if (keysOf(b).size() > 1 && b.getClass().getName().startsWith("java.util.ImmutableCollections$")) {
            return new Difference(Severity.IGNORED, "",
                    "its copy from Set.copyOf or Map.copyOf has another order in each JVM; sort it before you loop over it");
        }
        if (a instanceof EnumSet && !(b instanceof EnumSet) || a instanceof EnumMap && !(b instanceof EnumMap)) {
            return new Difference(Severity.IGNORED, "",
                    "its copy does not sort later additions; declare it as an EnumSet or an EnumMap");
        }
        if (a instanceof Queue && a.getClass() != b.getClass() && !RoundTrip.isOfJdk(a.getClass())) {
            return new Difference(Severity.IGNORED, "", "it becomes a plain queue without a bound; use a List");
        }
        if (a instanceof LinkedHashMap && b.getClass() == HashMap.class
                || a instanceof LinkedHashSet && b.getClass() == HashSet.class) {
            return new Difference(Severity.IGNORED, "", "its copy loses the order; declare it as a Map or a Set");
        }
        if (a.getClass().getName().equals("java.util.Collections$AsLIFOQueue")) {
            return new Difference(Severity.IGNORED, "", "its copy is a first-in, first-out queue; declare it as a Deque");
        }
        if (isThreadSafe(a) && !isThreadSafe(b)) {
            return new Difference(Severity.IGNORED, "", "its copy is not thread-safe; return a plain copy, or declare a concurrent class");
        }
        return Difference.NONE;
    }

    private static boolean isThreadSafe(Object value) {
        String name = value.getClass().getName();
        return name.startsWith("java.util.concurrent.") || name.startsWith("java.util.Collections$Synchronized");
    }

    private static boolean hasPriorities(Object value) {
        return value instanceof PriorityQueue || value instanceof PriorityBlockingQueue;
    }

    @SuppressWarnings("unchecked")
    private static boolean isInOrder(Queue<?> queue) {
        Object[] sorted = queue.toArray();
        Arrays.sort(sorted, (Comparator<Object>) comparatorOf(queue));
        return Arrays.equals(sorted, queue.toArray());
    }

    private static Comparator<?> comparatorOf(Object value) {
        Comparator<?> order = value instanceof SortedMap<?, ?> map ? map.comparator()
                : value instanceof SortedSet<?> set ? set.comparator()
                : value instanceof PriorityQueue<?> queue ? queue.comparator()
                : value instanceof PriorityBlockingQueue<?> queue ? queue.comparator() : null;
        return order == Comparator.naturalOrder() ? null : order;
    }

    private static Set<?> keysOf(Object value) {
        return value instanceof Map<?, ?> map ? map.keySet() : value instanceof Set<?> set ? set : Set.of();
    }

    /** Looks up one key in another case. */
    private static boolean losesSpellings(Set<?> a, Set<?> b) {
        try {
            for (Object key : b) {
                if (!(key instanceof String text)) return false;
                String upper = text.toUpperCase(Locale.ROOT);
                String other = upper.equals(text) ? text.toLowerCase(Locale.ROOT) : upper;
                if (!other.equals(text)) return a.contains(other) && !b.contains(other);
            }
        } catch (RuntimeException e) {
            // The comparator only takes the keys that it knows.
        }
        return false;
    }
}
