//go:build !linux

package dnsserver

import "errors"

func (p *packetSocket) newBatchIO() batchIO { return newSingleIO(p) }

// receiveBufferSize returns zero, because the size is known only on Linux.
func (p *packetSocket) receiveBufferSize() int { return 0 }

// writePostponed is never called, because sender.batched is set only on Linux.
func (p *packetSocket) writePostponed([]byte, *sender) error { return errors.ErrUnsupported }
