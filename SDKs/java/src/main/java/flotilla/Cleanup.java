package flotilla;

import java.io.IOException;
import java.lang.StackWalker.Option;
import java.lang.StackWalker.StackFrame;
import java.util.ArrayList;
import java.util.BitSet;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * Recognizes cleanup code: {@code finally} blocks and the {@code close} methods of resources.
 *
 * <p>A compiler copies a {@code finally} block for each way out of its {@code try}. The copy for exceptions can be found
 * in the class file, as a handler without a type. Javac puts the others into the gaps between the code that this handler
 * guards. Eclipse's compiler puts one after the handler, where its lines identify it.
 */
final class Cleanup {
    /** Histories from before this patch lack the cleanup steps that got a cancellation. */
    static final String PATCH = "flotilla.cleanup-after-cancellation";

    private static final int ALOAD = 0x19;
    private static final int ALOAD_0 = 0x2a;
    private static final int ASTORE = 0x3a;
    private static final int ASTORE_0 = 0x4b;
    private static final int ATHROW = 0xbf;

    /** The lines of a {@code finally} block, the offsets of the code that it guards, and the end of its handler. */
    private record Block(BitSet lines, BitSet guarded, int end) {
        boolean contains(int offset, int line) {
            if (offset < guarded.nextSetBit(0) || guarded.get(offset)) return false;
            return offset < end || line > 0 && lines.get(line);
        }
    }

    /** The blocks of each method, by its name and descriptor. */
    private static final ClassValue<Map<String, List<Block>>> BLOCKS = new ClassValue<>() {
        @Override
        protected Map<String, List<Block>> computeValue(Class<?> type) {
            try {
                Map<String, List<Block>> blocks = new HashMap<>();
                new ClassFile(type).methods.forEach((method, code) -> blocks.put(method, blocks(code)));
                return blocks;
            } catch (IOException | RuntimeException e) {
                Log.failure("the finally blocks of " + type.getName() + " are unknown, so shield their steps", e);
                return Map.of();
            }
        }
    };

    private Cleanup() {}

    /** Returns whether the current branch is in cleanup code, or in a method that such code has called. */
    static boolean isRunning() {
        return StackWalker.getInstance(Set.of(Option.RETAIN_CLASS_REFERENCE, Option.SHOW_HIDDEN_FRAMES))
                .walk(frames -> frames.takeWhile(frame -> !isStart(frame)).anyMatch(Cleanup::isCleanup));
    }

    private static boolean isStart(StackFrame frame) {
        return frame.getDeclaringClass() == Fiber.class && frame.getMethodName().equals("runAndLeave");
    }

    private static boolean isCleanup(StackFrame frame) {
        Class<?> type = frame.getDeclaringClass();
        String method = frame.getMethodName() + frame.getDescriptor();
        if (method.equals("close()V") && AutoCloseable.class.isAssignableFrom(type)) return true;
        return !frame.isNativeMethod() && BLOCKS.get(type).getOrDefault(method, List.of()).stream().anyMatch(
                block -> block.contains(frame.getByteCodeIndex(), frame.getLineNumber()));
    }

    private static List<Block> blocks(ClassFile.Code code) {
        List<Block> blocks = new ArrayList<>();
        code.guarded().forEach((handler, offsets) -> {
            var block = new Block(new BitSet(), offsets, rethrow(code.bytes(), handler));
            for (int offset = handler; offset < block.end; offset++) block.lines.set(code.lines()[offset]);
            blocks.add(block);
        });
        return blocks;
    }

    /** Returns where a handler throws the exception that it has stored, or the handler's start if it never does. */
    private static int rethrow(byte[] code, int handler) {
        int store = code[handler] & 0xff;
        for (int end = handler + 2; end < code.length; end++) {
            if ((code[end] & 0xff) != ATHROW) continue;
            if (store == ASTORE && code[end - 2] == ALOAD && code[end - 1] == code[handler + 1]) return end - 2;
            if (store != ASTORE && code[end - 1] == store - ASTORE_0 + ALOAD_0) return end - 1;
        }
        return handler;
    }
}
