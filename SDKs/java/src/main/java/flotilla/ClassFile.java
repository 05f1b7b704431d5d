package flotilla;

import java.io.DataInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.util.ArrayList;
import java.util.BitSet;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** The code of a class. The format is in chapter 4 of the JVM specification. */
final class ClassFile {
    /** Instructions, the offsets that each handler without a type guards, and the line that begins at each offset. */
    record Code(byte[] bytes, Map<Integer, BitSet> guarded, int[] lines) {}

    /** By name and descriptor. */
    final Map<String, Code> methods = new HashMap<>();
    /** The constants that method references refer to. */
    final List<Integer> handles = new ArrayList<>();

    private String[] texts;
    private final Map<Integer, Integer> references = new HashMap<>();
    private final Map<Integer, Integer> namesAndTypes = new HashMap<>();

    ClassFile(Class<?> type) throws IOException {
        try (InputStream file = type.getResourceAsStream("/" + type.getName().replace('.', '/') + ".class")) {
            // Generated classes, such as those of lambdas, have no file.
            if (file != null) readClass(new DataInputStream(file));
        }
    }

    /** Returns the name and the descriptor in a constant, or "" if it is not a method. */
    String method(int constant) {
        Integer pair = namesAndTypes.get(references.get(constant));
        return pair == null ? "" : texts[pair >>> 16] + texts[pair & 0xffff];
    }

    private void readClass(DataInputStream in) throws IOException {
        in.skipNBytes(8);
        texts = new String[in.readUnsignedShort()];
        for (int index = 1; index < texts.length; index++) {
            switch (in.readUnsignedByte()) {
                case 1 -> texts[index] = in.readUTF();
                case 7, 8, 16, 19, 20 -> in.skipNBytes(2);
                case 10, 11 -> references.put(index, in.readInt() & 0xffff);
                case 12 -> namesAndTypes.put(index, in.readInt());
                case 15 -> {
                    in.skipNBytes(1);
                    handles.add(in.readUnsignedShort());
                }
                case 3, 4, 9, 17, 18 -> in.skipNBytes(4);
                case 5, 6 -> {
                    in.skipNBytes(8);
                    index++;
                }
                default -> throw new IOException("the class file has an unknown kind of constant");
            }
        }
        in.skipNBytes(6);
        in.skipNBytes(2L * in.readUnsignedShort());
        // Fields have the layout of methods.
        readMembers(in);
        readMembers(in);
    }

    private void readMembers(DataInputStream in) throws IOException {
        for (int members = in.readUnsignedShort(); members > 0; members--) {
            in.skipNBytes(2);
            String member = texts[in.readUnsignedShort()] + texts[in.readUnsignedShort()];
            for (int attributes = in.readUnsignedShort(); attributes > 0; attributes--) {
                if (enters("Code", in)) methods.put(member, readCode(in));
            }
        }
    }

    /** Reads the header of an attribute, and skips the attribute unless it has this name. */
    private boolean enters(String name, DataInputStream in) throws IOException {
        boolean isWanted = name.equals(texts[in.readUnsignedShort()]);
        int length = in.readInt();
        if (!isWanted) in.skipNBytes(length);
        return isWanted;
    }

    private Code readCode(DataInputStream in) throws IOException {
        in.skipNBytes(4);
        byte[] code = in.readNBytes(in.readInt());
        Map<Integer, BitSet> guarded = new HashMap<>();
        for (int handlers = in.readUnsignedShort(); handlers > 0; handlers--) {
            int start = in.readUnsignedShort();
            int end = in.readUnsignedShort();
            int handler = in.readUnsignedShort();
            if (in.readUnsignedShort() == 0) guarded.computeIfAbsent(handler, key -> new BitSet()).set(start, end);
        }
        int[] lines = new int[code.length];
        for (int attributes = in.readUnsignedShort(); attributes > 0; attributes--) {
            if (!enters("LineNumberTable", in)) continue;
            for (int count = in.readUnsignedShort(); count > 0; count--) {
                lines[in.readUnsignedShort()] = in.readUnsignedShort();
            }
        }
        return new Code(code, guarded, lines);
    }
}
