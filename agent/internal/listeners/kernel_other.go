//go:build !linux

package listeners

import "errors"

// AppendListeners implements [Host]. It always fails on this system.
func (*Kernel) AppendListeners([]Socket) ([]Socket, error) {
	return nil, errors.New("only Linux is supported")
}
