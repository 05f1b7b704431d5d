// Package wire encodes and decodes the frames of Flotilla's C ABI.
package wire

import (
	"encoding/binary"
	"errors"
)

// Kind says what a frame means.
type Kind uint16

// Flags modify a frame.
type Flags uint16

const (
	// Protocol is the version of the ABI and of its frames.
	Protocol = 1
	// SizeMax is the size of the largest frame that the library accepts.
	SizeMax    = 512 << 20
	headerSize = 32
)

// Frame is one message to or from the library.
type Frame struct {
	Kind        Kind
	Flags       Flags
	Call, Scope uint32
	Execution   uint64
	Name        string
	Options     []byte
	Payload     []byte
}

// Size returns the length of the encoded frame.
func (f *Frame) Size() int { return headerSize + len(f.Name) + len(f.Options) + len(f.Payload) }

// Append encodes the frame at the end of b.
func (f *Frame) Append(b []byte) []byte {
	order := binary.LittleEndian
	b = order.AppendUint32(b, uint32(f.Size()))
	b = order.AppendUint16(b, uint16(f.Kind))
	b = order.AppendUint16(b, uint16(f.Flags))
	b = order.AppendUint32(b, uint32(len(f.Name)))
	b = order.AppendUint32(b, uint32(len(f.Options)))
	b = order.AppendUint32(b, f.Call)
	b = order.AppendUint32(b, f.Scope)
	b = order.AppendUint64(b, f.Execution)
	return append(append(append(b, f.Name...), f.Options...), f.Payload...)
}

// Reader finds the frames in a byte stream that is split anywhere.
type Reader struct{ pending []byte }

// Feed calls handle for each frame that data completes. The frames do not refer to data, and stay valid.
func (r *Reader) Feed(data []byte, handle func(Frame)) error {
	order := binary.LittleEndian
	b := append(r.pending, data...)
	for len(b) >= headerSize {
		size := uint64(order.Uint32(b))
		options := headerSize + uint64(order.Uint32(b[8:]))
		payload := options + uint64(order.Uint32(b[12:]))
		if payload > size {
			return errors.New("the library sent a malformed frame")
		}
		if uint64(len(b)) < size {
			break
		}
		handle(Frame{
			Kind: Kind(order.Uint16(b[4:])), Flags: Flags(order.Uint16(b[6:])),
			Call: order.Uint32(b[16:]), Scope: order.Uint32(b[20:]), Execution: order.Uint64(b[24:]),
			Name: string(b[headerSize:options]), Options: b[options:payload:payload], Payload: b[payload:size:size],
		})
		b = b[size:]
	}
	if len(b) == 0 {
		b = nil
	}
	r.pending = b
	return nil
}
