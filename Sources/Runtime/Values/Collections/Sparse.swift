public import FlotillaActors

/// A property that is nil for nearly all values of its type: nil takes one word, and what there is has storage of its own.
@propertyWrapper
@usableFromInline
package struct Sparse<Value: Sendable>: Sendable {
    @usableFromInline var box: Boxed<Value?>?

    @inlinable
    package init() {}

    @inlinable
    package init(wrappedValue: Value?) { box = wrappedValue.map { Boxed($0) } }

    @inlinable
    package var wrappedValue: Value? {
        get { box?.value }
        set { box = newValue.map { Boxed($0) } }
        _modify {
            // In its place: a copy held meanwhile would make a change copy all that the value holds.
            if box == nil { box = Boxed(nil) }
            defer { if box?.value == nil { box = nil } }
            yield &box!.value
        }
    }
}

extension Sparse: Equatable where Value: Equatable {
    @usableFromInline
    package static func == (a: Sparse, b: Sparse) -> Bool { a.wrappedValue == b.wrappedValue }
}

extension Sparse: Hashable where Value: Hashable {
    @usableFromInline
    package func hash(into hasher: inout Hasher) { hasher.combine(wrappedValue) }
}
