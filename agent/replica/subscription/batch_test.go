package subscription

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/muster-sd/muster/health"
)

// decodeBatch decodes the batch that consists of the given replies.
func decodeBatch(limit int, replies ...[]byte) ([]Event, error) {
	var b Batch
	for _, body := range replies {
		if err := b.Add(body, limit); err != nil {
			return nil, err
		}
	}
	return b.End()
}

// encodeBatch returns the replies of a batch with the events that write adds.
func encodeBatch(t *testing.T, write func(*Writer)) (replies [][]byte) {
	w := Writer{Send: func(body []byte, _ bool) error {
		replies = append(replies, body)
		return nil
	}}
	write(&w)
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	return replies
}

func encodeEvents(t *testing.T, events []Event) []byte {
	return slices.Concat(encodeBatch(t, func(w *Writer) {
		for _, e := range events {
			w.Write(&e)
		}
	})...)
}

func changed(number uint64, partSizes ...int) Event {
	e := Event{Kind: Changed, Number: number, Index: 1 << 40, Epoch: 1 << 63}
	for _, size := range partSizes {
		e.Parts = append(e.Parts, bytes.Repeat([]byte{byte(number)}, size))
	}
	return e
}

func TestRepliesMayEndAnywhere(t *testing.T) {
	events := []Event{changed(1, 3, 0, 200), changed(2), {Kind: Confirmed, Number: 300}}
	encoded := encodeEvents(t, events)
	for size := 1; size <= len(encoded); size++ {
		got, err := decodeBatch(203, slices.Collect(slices.Chunk(encoded, size))...)
		if err != nil || !reflect.DeepEqual(got, events) {
			t.Fatalf("replies of %d bytes give %+v, %v", size, got, err)
		}
	}
}

func TestTruncatedBatchIsRefused(t *testing.T) {
	encoded := encodeEvents(t, []Event{changed(1, 3, 200)})
	for end := 1; end < len(encoded); end++ {
		if got, err := decodeBatch(1000, encoded[:end]); !errors.Is(err, errMalformed) {
			t.Fatalf("%d of %d bytes give %+v, %v", end, len(encoded), got, err)
		}
	}
	var b Batch
	if err := b.Add(bytes.Repeat([]byte{0xff}, maxEventHead), 1000); !errors.Is(err, errMalformed) {
		t.Errorf("an endless number gives %v", err)
	}
}

// Only the queries whose changes do not fit leave the subscription.
func TestBatchDeclinesWhatExceedsItsLimit(t *testing.T) {
	encoded := encodeEvents(t, []Event{changed(1, 60), changed(2, 41), changed(3, 500, 1), changed(4, 40), {Kind: Confirmed, Number: 9}})
	want := []Event{changed(1, 60), {Kind: Declined, Number: 2}, {Kind: Declined, Number: 3}, changed(4, 40), {Kind: Confirmed, Number: 9}}
	if got, err := decodeBatch(100, encoded); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestStreamedResultArrivesInSmallReplies(t *testing.T) {
	list := instances(3000)
	result, _, err := Diff(&Result{}, list)
	if err != nil {
		t.Fatal(err)
	}
	replies := encodeBatch(t, func(w *Writer) {
		w.Stream(&Event{Kind: Changed, Number: 1}, result.Whole())
		w.Write(&Event{Kind: Confirmed, Number: 2})
	})
	for _, body := range replies {
		if len(body) > 2*sharedBytes {
			t.Errorf("a reply has %d of the result's %d bytes", len(body), result.Bytes)
		}
	}
	events, err := decodeBatch(2*result.Bytes, replies...)
	if err != nil || len(events) != 2 || len(replies) < 5 {
		t.Fatalf("%d replies give %d events, %v", len(replies), len(events), err)
	}
	if got, err := Patch(nil, &health.ServiceQuery{}, events[0].Parts[0]); err != nil || !reflect.DeepEqual(got.Value, list) {
		t.Errorf("the result differs: %v", err)
	}
}

func TestStreamStopsAtTheFirstError(t *testing.T) {
	result, _, _ := Diff(&Result{}, instances(3000))
	gone, sends := errors.New("the agent is gone"), 0
	w := Writer{Send: func([]byte, bool) error {
		sends++
		return gone
	}}
	w.Stream(&Event{Kind: Changed}, result.Whole())
	if err := w.Flush(); err != gone || sends != 1 {
		t.Errorf("got %v after %d replies", err, sends)
	}
}
