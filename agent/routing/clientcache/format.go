package clientcache

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// cacheMagic is the first line of the cache file. A gob stream follows, and then the SHA-256 of
// everything before. The first message of the stream is a savedCache, and each further message is
// one savedEntry. In files of release 0.17 and earlier, the first message has entries too.
const cacheMagic = "muster discovery cache 1\n"

// savedCache is the content of the cache file. Its field names, and those of the types below, are
// part of the file format and must not change.
type savedCache struct {
	Datacenter string
	Generation mvcc.Generation
	LostAt     time.Time
	Entries    []savedEntry
	// Began is the index of the servers' last restore or recovery, and Alive is when they last had
	// a leader. Together with Generation, they describe the servers' last known state. RestoredAt
	// is when the cache last noticed a snapshot restore. A file of release 0.6 lacks Began, Alive
	// and RestoredAt.
	Began             uint64
	Alive, RestoredAt time.Time
}

type savedEntry struct {
	// q and value are the query and its result in memory. Query and Result are the same values as
	// stored in the file, encoded as in RPCs.
	q, value      any
	Query, Result []byte

	Datacenter, TokenHash string
	Index                 uint64
	Filtered              bool
	// Generation is the generation of the servers that returned the result. Accepted is the last
	// generation in which the servers accepted the token.
	Generation, Accepted mvcc.Generation
	// Current is when the result was last known to be current.
	Current, Used time.Time
	// Held lists the instances in Result that the cache had added, because the servers may have
	// lost them.
	//
	// TokenHeldUntil is the time until which the cache serves the result although the servers do
	// not know its token. TokenUndone is set if a snapshot restore has removed the token. InDNS is
	// set if [Cache.Read] has served the result, as it does for DNS. Release 0.6 wrote none of
	// these four fields.
	Held           []savedItem
	TokenHeldUntil time.Time
	TokenUndone    bool
	InDNS          bool
}

// savedItem is the saved form of a [heldItem], an instance that the servers may have lost.
// Generation and Index say when the instance was last seen, and Ends is when the cache stops
// serving it.
type savedItem struct {
	Target     health.HeldTarget
	Generation mvcc.Generation
	Index      uint64
	Ends       time.Time
}

// write writes the content of the cache file to w. It encodes one entry at a time, so that the
// memory it needs does not grow with their number.
func (s *savedCache) write(w io.Writer) error {
	first := *s
	first.Entries = nil
	sum := sha256.New()
	out := bufio.NewWriter(io.MultiWriter(w, sum))
	_, _ = out.WriteString(cacheMagic) // Flush reports any error
	encoder := gob.NewEncoder(out)
	if err := encoder.Encode(first); err != nil {
		return err
	}
	for _, e := range s.Entries { // e is a copy, so its encoding is freed after each iteration
		if err := e.encode(); err != nil {
			return err
		}
		if err := encoder.Encode(e); err != nil {
			return err
		}
	}
	if err := out.Flush(); err != nil {
		return err
	}
	_, err := w.Write(sum.Sum(nil))
	return err
}

// encode sets Query and Result from q and value.
func (e *savedEntry) encode() (err error) {
	if e.Query, err = state.EncodeQuery(e.q); err == nil {
		e.Result, err = state.EncodeQueryResult(e.value)
	}
	return err
}

// decode sets q and value from Query and Result, and clears those two fields to free their memory.
func (e *savedEntry) decode() (err error) {
	if e.q, err = state.DecodeQuery(e.Query); err == nil {
		e.value, err = state.DecodeQueryResult(e.q, e.Result)
	}
	e.Query, e.Result = nil, nil
	return err
}

// readCache reads the cache file at path. It returns an error if the file is damaged, or was
// written in another datacenter.
func readCache(path, datacenter string) (*savedCache, error) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, errors.New("it is not a regular file")
	case info.Size() > maxCacheFileBytes:
		return nil, fmt.Errorf("it has %d bytes; the limit is %d", info.Size(), maxCacheFileBytes)
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	saved, err := decodeCache(file, info.Size())
	if err == nil && !strings.EqualFold(saved.Datacenter, datacenter) {
		return nil, fmt.Errorf("it belongs to datacenter %q, but this agent is in %q", saved.Datacenter, datacenter)
	}
	return saved, err
}

// decodeCache decodes a cache file of the given size, one message at a time.
func decodeCache(file io.ReaderAt, size int64) (*savedCache, error) {
	stream, err := verifyCache(file, size)
	if err != nil {
		return nil, err
	}
	saved, decoder := new(savedCache), gob.NewDecoder(stream)
	if err := decoder.Decode(saved); err != nil {
		return nil, err
	}
	for i := range saved.Entries {
		if err := saved.Entries[i].decode(); err != nil {
			return nil, err
		}
	}
	for {
		var e savedEntry
		if err := decoder.Decode(&e); err == io.EOF {
			return saved, nil
		} else if err != nil {
			return nil, err
		}
		if err := e.decode(); err != nil {
			return nil, err
		}
		saved.Entries = append(saved.Entries, e)
	}
}

// verifyCache checks the first line and the checksum of a cache file, and returns the gob stream
// between them. It reads the whole file, so that damaged data never reaches a decoder.
func verifyCache(file io.ReaderAt, size int64) (stream io.Reader, err error) {
	begin, end := int64(len(cacheMagic)), size-sha256.Size
	magic, want, sum := make([]byte, begin), make([]byte, sha256.Size), sha256.New()
	if _, err := file.ReadAt(magic, 0); err != nil && err != io.EOF {
		return nil, err
	}
	if end < begin || string(magic) != cacheMagic {
		return nil, errors.New("it is truncated or has an unknown format")
	}
	if _, err := io.Copy(sum, io.NewSectionReader(file, 0, end)); err != nil {
		return nil, err
	}
	if _, err := file.ReadAt(want, end); err != nil && err != io.EOF {
		return nil, err
	}
	if !bytes.Equal(sum.Sum(nil), want) {
		return nil, errors.New("its checksum does not match")
	}
	return io.NewSectionReader(file, begin, end-begin), nil
}
