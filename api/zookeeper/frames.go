package zookeeper

import (
	"crypto/tls"
	"encoding/binary"
	"net"
)

// writeFrames writes a sequence of complete frames. Over TLS, it writes each frame separately, so
// that no two frames share a TLS record. The Python client kazoo polls the TCP socket after each
// frame, and would not notice the rest of a record until its next ping.
func writeFrames(socket net.Conn, frames []byte) error {
	_, secure := socket.(*tls.Conn)
	for len(frames) > 0 {
		n := len(frames)
		if secure {
			n = 4 + int(binary.BigEndian.Uint32(frames))
		}
		if _, err := socket.Write(frames[:n]); err != nil {
			return err
		}
		frames = frames[n:]
	}
	return nil
}
