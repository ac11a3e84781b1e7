//go:build !linux

package tcpmss

func setLimit(uintptr) {}
