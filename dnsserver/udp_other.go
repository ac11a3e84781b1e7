//go:build !linux

package dnsserver

import "errors"

func (p *packetSocket) newBatchIO() batchIO { return newSingleIO(p) }

// receiveBufferSize returns zero, because the size is known only on Linux.
func (p *packetSocket) receiveBufferSize() int { return 0 }

// writeLinkLocal is never called, because sender.scope is set only on Linux.
func (p *packetSocket) writeLinkLocal([]byte, *sender) error { return errors.ErrUnsupported }
