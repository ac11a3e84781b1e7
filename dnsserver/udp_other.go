//go:build !linux

package dnsserver

func (p *packetSocket) newBatchIO() batchIO { return newSingleIO(p) }
