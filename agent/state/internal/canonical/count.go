package canonical

// CountValues counts the msgpack values in b without decoding them.
func CountValues(b []byte) int {
	c := Codec{b: b, reading: true}
	n := 0
	for ; c.at < len(b); n++ {
		switch head := c.take(1)[0]; {
		case head&0xe0 == 0xa0: // fixstr
			c.take(int(head & 0x1f))
		case head < 0xc4 || head > 0xdf: // no payload
		case head <= 0xc6: // bin
			c.take(int(c.readBigEndian(1 << (head - 0xc4))))
		case head <= 0xc9: // ext
			c.take(int(c.readBigEndian(1<<(head-0xc7))) + 1)
		case head <= 0xd3: // float, uint, int
			c.take(1 << (head & 3))
		case head <= 0xd8: // fixext
			c.take(1<<(head-0xd4) + 1)
		case head <= 0xdb: // str
			c.take(int(c.readBigEndian(1 << (head - 0xd9))))
		default: // length of an array or map
			c.take(2 << (head & 1))
		}
	}
	return n
}
