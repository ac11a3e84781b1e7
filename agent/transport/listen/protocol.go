package listen

import "net"

// Protocol describes the listeners of the etcd, ZooKeeper or xDS front end.
type Protocol struct {
	// Name is the protocol's key in the ports block.
	Name  string
	Addrs []string
	// Admit is called for each connection before its TLS handshake. It returns the
	// connection to use, or nil to close it.
	Admit func(net.Conn) net.Conn
	// TLS is nil for plaintext.
	TLS *TLS
}

// OpenProtocol opens a listener for each address of p. [Sockets.Close] closes the listeners.
func (s *Sockets) OpenProtocol(p Protocol) ([]net.Listener, error) {
	var opened []net.Listener
	for _, address := range p.Addrs {
		l, err := s.listenProtocol(p.Name, address)
		if err != nil {
			return nil, openError(p.Name+" clients", "ports."+p.Name, address, err)
		}
		l = &admitListener{l, p.Admit}
		if p.TLS != nil {
			l = secure(l, *p.TLS)
		}
		opened, s.protocols = append(opened, l), append(s.protocols, l)
	}
	return opened, nil
}

func (s *Sockets) listenProtocol(name, address string) (net.Listener, error) {
	if l := s.Protocols[name]; l != nil {
		return l, nil
	}
	return net.Listen("tcp", address)
}

type admitListener struct {
	net.Listener
	admit func(net.Conn) net.Conn
}

// Accept waits for the next connection that is admitted.
func (l *admitListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if admitted := l.admit(conn); admitted != nil {
			return admitted, nil
		}
		_ = conn.Close()
	}
}

// Admitting returns a listener that passes each connection of l to admit; see [Protocol.Admit].
func Admitting(l net.Listener, admit func(net.Conn) net.Conn) net.Listener {
	return &admitListener{l, admit}
}
