package dnsserver

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"
)

// Run answers queries over UDP and TCP until ctx ends or a socket fails permanently.
// It then stops reading packets and accepting connections, answers the queries that
// it has accepted, closes the sockets and waits for all its goroutines.
// It must be called only once.
func (s *Server) Run(ctx context.Context) error {
	readCtx, stopReads := context.WithCancel(ctx)
	defer stopReads()
	queryCtx, cancelQueries := context.WithCancel(context.WithoutCancel(ctx))
	defer cancelQueries()

	packets, workers, err := s.packetServers(readCtx, queryCtx)
	if err != nil {
		s.closeSockets()
		return err
	}
	streams := s.streamServers(readCtx, queryCtx)

	var group sync.WaitGroup
	failures := make(chan error, len(packets)+len(streams))
	serve := func(run func() error) {
		group.Go(func() {
			if err := run(); err != nil {
				failures <- err
				stopReads()
			}
		})
	}
	for _, p := range packets {
		serve(p.run)
	}
	for _, t := range streams {
		serve(t.run)
	}

	<-readCtx.Done()
	for _, p := range packets {
		p.socket.conn.SetReadDeadline(time.Unix(1, 0))
		// A full send buffer must not delay the stop forever. The extra second lets the replies to
		// canceled queries leave.
		p.socket.conn.SetWriteDeadline(time.Now().Add(drainTimeout + time.Second))
	}
	for _, t := range streams {
		t.stop()
	}
	drained := time.AfterFunc(drainTimeout, cancelQueries)
	group.Wait()
	workers.finish()
	drained.Stop()
	s.closeSockets()
	if recursors := s.settings.Load().recursors; recursors != nil {
		recursors.Close()
	}
	close(failures)
	var all []error
	for err := range failures {
		all = append(all, err)
	}
	return errors.Join(all...)
}

// packetServers returns a server for each UDP socket, and the workers that those servers share.
func (s *Server) packetServers(readCtx, queryCtx context.Context) ([]*packetServer, *packetWorkers, error) {
	var all []*packetServer
	bufferBytes := 0
	for _, conn := range s.config.PacketConns {
		socket, err := newPacketSocket(conn, s.config.Logger)
		if err != nil {
			return nil, nil, err
		}
		bufferBytes += min(socket.receiveBufferSize(), maxUDPQueueBytes)
		all = append(all, &packetServer{server: s, socket: socket, readCtx: readCtx})
	}
	workers := newPacketWorkers(queryCtx, s, bufferBytes)
	for _, p := range all {
		p.workers = workers
	}
	return all, workers, nil
}

func (s *Server) streamServers(readCtx, queryCtx context.Context) []*streamServer {
	slots, workers := make(chan struct{}, maxTCPConnections), make(chan struct{}, maxTCPWorkers)
	var all []*streamServer
	for _, l := range s.config.Listeners {
		all = append(all, &streamServer{
			server: s, listener: l, readCtx: readCtx, queryCtx: queryCtx,
			slots: slots, workers: workers, conns: map[net.Conn]time.Time{},
		})
	}
	return all
}

func (s *Server) closeSockets() {
	for _, c := range s.config.PacketConns {
		c.Close()
	}
	for _, l := range s.config.Listeners {
		l.Close()
	}
}
