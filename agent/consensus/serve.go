package consensus

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"
	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
)

// This file serves incoming connections in the protocol of the Raft library. A request is a byte for
// its type, followed by MessagePack. A response is the text of an error and a result, both in
// MessagePack. The library's own server cannot be used, because it copies a partly received entry
// again for every 256 KiB, and so allocates 500 MB for the largest command.

// The types of requests, as the library numbers them.
const (
	typeAppendEntries = iota
	typeRequestVote
	typeInstallSnapshot
	typeTimeoutNow
	typeRequestPreVote
)

// typePipeline is the first byte of a connection that carries a [pipeline].
const typePipeline = 0xF1

// accept serves incoming connections, until the transport is closed and all of them have ended.
func (t *transport) accept() {
	var serving sync.WaitGroup
	defer serving.Wait()
	for {
		conn, err := t.layer.accept()
		if err != nil {
			select {
			case <-t.layer.ended:
				return
			case <-time.After(acceptRetry):
				t.logger.Warn("cannot accept a Raft connection", "error", err)
				continue
			}
		}
		serving.Go(func() {
			defer conn.Close()
			err := t.serve(conn)
			if !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) && !errors.Is(err, raft.ErrTransportShutdown) {
				t.logger.Warn("closed a Raft connection", "from", conn.RemoteAddr(), "error", err)
			}
		})
	}
}

// serve answers the requests on a connection, until that fails.
func (t *transport) serve(conn *servedConn) error {
	select {
	case <-t.ready:
	case <-t.stopping:
		return raft.ErrTransportShutdown
	}
	in, out := bufio.NewReaderSize(conn, receiveBytes), bufio.NewWriter(conn)
	handle := new(codec.MsgpackHandle)
	handle.MaxInitLen = MaxCommandBytes
	decoder, encoder := codec.NewDecoder(in, handle), codec.NewEncoder(out, handle)
	for {
		began := time.Now()
		kind, err := in.ReadByte()
		if err != nil {
			return err
		}
		if kind == typePipeline {
			return t.servePipeline(conn, in)
		}
		metrics.MeasureSince([]string{"raft", "net", "getRPCType"}, began)
		answer, err := t.serveRequest(kind, in, decoder)
		if err != nil {
			return err
		}
		if response, _ := answer.Response.(*raft.AppendEntriesResponse); response != nil {
			offerPipeline(response)
		}
		text := ""
		if answer.Error != nil {
			text = answer.Error.Error()
		}
		if err := errors.Join(encoder.Encode(text), encoder.Encode(answer.Response), out.Flush()); err != nil {
			return err
		}
	}
}

// serveRequest reads the rest of a request, and returns its response.
func (t *transport) serveRequest(kind byte, in io.Reader, decoder *codec.Decoder) (raft.RPCResponse, error) {
	answers := make(chan raft.RPCResponse, 1)
	call, name, began := raft.RPC{RespChan: answers}, "", time.Now()
	switch kind {
	case typeAppendEntries:
		call.Command, name = new(raft.AppendEntriesRequest), "AppendEntries"
	case typeRequestVote:
		call.Command, name = new(raft.RequestVoteRequest), "RequestVote"
	case typeInstallSnapshot:
		call.Command, name = new(raft.InstallSnapshotRequest), "InstallSnapshot"
	case typeTimeoutNow:
		call.Command, name = new(raft.TimeoutNowRequest), "TimeoutNow"
	case typeRequestPreVote:
		call.Command, name = new(raft.RequestPreVoteRequest), "RequestPreVote"
	default:
		return raft.RPCResponse{}, fmt.Errorf("unknown request type %d", kind)
	}
	if err := decoder.Decode(call.Command); err != nil {
		return raft.RPCResponse{}, err
	}
	handle := t.pass
	switch request := call.Command.(type) {
	case *raft.InstallSnapshotRequest:
		call.Reader = io.LimitReader(in, request.Size)
	case *raft.AppendEntriesRequest:
		if isHeartbeat(request) && request.Term != 0 && request.Addr != nil {
			handle, name = t.answerHeartbeat, "Heartbeat"
		}
	}
	measure := func(step string) {
		metrics.MeasureSinceWithLabels([]string{"raft", "net", step}, began, []metrics.Label{{Name: "rpcType", Value: name}})
		began = time.Now()
	}
	measure("rpcDecode")
	handle(call)
	measure("rpcEnqueue")
	defer measure("rpcRespond")
	return t.answer(answers)
}

// answer waits for the response to a request that was passed to Raft.
func (t *transport) answer(answers <-chan raft.RPCResponse) (raft.RPCResponse, error) {
	select {
	case answer := <-answers:
		return answer, nil
	case <-t.stopping:
		return raft.RPCResponse{}, raft.ErrTransportShutdown
	}
}
