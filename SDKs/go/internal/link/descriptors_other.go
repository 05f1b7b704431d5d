//go:build !linux

package link

func fillStandardDescriptors() error { return nil }
