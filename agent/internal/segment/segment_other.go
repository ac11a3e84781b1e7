//go:build !linux

package segment

func setLimit(uintptr) {}
