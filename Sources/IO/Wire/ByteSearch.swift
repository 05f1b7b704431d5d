public import FlotillaPOSIX

extension [UInt8] {
    /// Returns the first offset at or after `start` that holds `number` in little-endian order, or nil if there is
    /// none.
    public func firstOffset(of number: UInt32, from start: Int) -> Int? {
        withUnsafeBytes { bytes in
            guard let base = bytes.baseAddress else { return nil }
            let first = Int32(UInt8(truncatingIfNeeded: number))
            var candidate = start
            while candidate <= bytes.count - MemoryLayout<UInt32>.size {
                guard let found = memchr(base + candidate, first, bytes.count - candidate) else { return nil }
                candidate = base.distance(to: UnsafeRawPointer(found))
                if candidate > bytes.count - MemoryLayout<UInt32>.size { return nil }
                let value = bytes.loadUnaligned(fromByteOffset: candidate, as: UInt32.self)
                if UInt32(littleEndian: value) == number { return candidate }
                candidate += 1
            }
            return nil
        }
    }
}

/// Compares `count` bytes. The result is negative if `first` sorts first, and zero if the bytes are equal.
@inlinable
package func compareBytes(_ first: UnsafeRawPointer, _ second: UnsafeRawPointer, count: Int) -> Int32 {
    memcmp(first, second, count)
}
