package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"os"
)

// The layout of a bolt file, version 2. Numbers are in native byte order.
//
//	page      [id 8][flags 2][count 2][overflow 4] …, with overflow more pages
//	meta      [magic 4][version 4][page size 4][flags 4][root 8][sequence 8][freelist 8][pages 8][transaction 8][FNV-1a 8]
//	branch    count × [position 4][key length 4][page 8], then keys
//	leaf      count × [flags 4][position 4][key length 4][value length 4], then keys and values
//	bucket    [root 8][sequence 8], as the value in a leaf; with root 0 its only page follows
const (
	pageHeader  = 16
	pageElement = 16
	metaBytes   = 64
	metaMagic   = 0xED0CDAED
	metaVersion = 2

	branchPage = 0x01
	leafPage   = 0x02
	freePage   = 0x10

	bucketElement = 0x01
	bucketHeader  = 16

	noFreelist = ^uint64(0)

	// maxTreeDepth exceeds the depth of any tree that fits on a disk.
	maxTreeDepth = 32

	// The buckets in which raft-boltdb keeps the log and the stable store.
	logBucket  = "logs"
	confBucket = "conf"
	// logKeyBytes is the length of a key in the log: an index.
	logKeyBytes = 8
)

// pageChecker validates a bolt file by reading every page that is in use. It does not use the bolt
// library, which can crash on a corrupt page.
type pageChecker struct {
	file     *os.File
	size     int64
	pageSize int
	pages    uint64 // the page count, including free pages
	seen     []bool // whether each page has been visited, by page ID
	buckets  map[string]bool
	// entry, if not nil, receives in order the log entries that disk format 1 keeps in this file.
	// Its arguments are valid only until it returns.
	entry func(key, value []byte) error
	// buffer holds one reusable page buffer per tree level.
	buffer [maxTreeDepth + 1][]byte
}

// checkPages validates the bolt file at path: every page exists, has the expected type
// and is referenced once, and keys are sorted. If entry is not nil, it receives the log
// entries, and its error ends the check.
func checkPages(path string, pageSize int, entry func(key, value []byte) error) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	c := &pageChecker{file: file, size: info.Size(), pageSize: pageSize, buckets: make(map[string]bool), entry: entry}
	if pageSize < pageHeader+metaBytes {
		return fmt.Errorf("the page size of %d bytes is too small", pageSize)
	}
	meta, err := c.meta()
	if err != nil {
		return err
	}
	c.pages = meta.pages
	// bolt grows the file before it writes pages, so a shorter file was truncated, even
	// if only free pages are missing.
	if c.size/int64(pageSize) < int64(min(c.pages, math.MaxInt64)) {
		return fmt.Errorf("the file is truncated: it has %d bytes, expected %d pages of %d bytes", c.size, c.pages, pageSize)
	}
	c.seen = make([]bool, c.pages) // the check above limits this allocation
	if meta.freelist != noFreelist {
		if err := c.freelist(meta.freelist); err != nil {
			return err
		}
	}
	if err := c.tree(meta.root, "", 0); err != nil {
		return err
	}
	for _, bucket := range []string{logBucket, confBucket} {
		if !c.buckets[bucket] {
			return fmt.Errorf("not a Raft database: bucket %q is missing", bucket)
		}
	}
	return nil
}

// meta holds the fields of a meta page that the checker uses.
type meta struct {
	root, freelist, pages, transaction uint64
}

// meta returns the newest valid meta page. bolt alternates between two, so one survives
// a crash.
func (c *pageChecker) meta() (meta, error) {
	var newest meta
	found := false
	for i := range int64(2) {
		data := make([]byte, metaBytes)
		if _, err := c.file.ReadAt(data, i*int64(c.pageSize)+pageHeader); err != nil {
			continue
		}
		if m, ok := parseMetaPage(data); ok && (!found || m.transaction > newest.transaction) {
			newest, found = m, true
		}
	}
	if !found {
		return meta{}, errors.New("both meta pages are invalid")
	}
	return newest, nil
}

// parseMetaPage reads a meta page, if its checksum is right.
func parseMetaPage(data []byte) (meta, bool) {
	sum := fnv.New64a()
	sum.Write(data[:56])
	number := binary.NativeEndian
	whole := number.Uint32(data) == metaMagic && number.Uint32(data[4:]) == metaVersion && number.Uint64(data[56:]) == sum.Sum64()
	return meta{
		root: number.Uint64(data[16:]), freelist: number.Uint64(data[32:]),
		pages: number.Uint64(data[40:]), transaction: number.Uint64(data[48:]),
	}, whole
}

// page reads a page and its overflow pages and validates the header. The data is valid
// until the next call with the same depth.
func (c *pageChecker) page(id uint64, depth int) (flags uint16, count int, data []byte, err error) {
	if id < 2 || id >= c.pages {
		return 0, 0, nil, fmt.Errorf("page %d is out of range: the file has %d pages", id, c.pages)
	}
	if c.buffer[depth] == nil {
		c.buffer[depth] = make([]byte, c.pageSize)
	}
	data = c.buffer[depth]
	if err := c.read(data, id, 0); err != nil {
		return 0, 0, nil, err
	}
	number := binary.NativeEndian
	self, overflow := number.Uint64(data), uint64(number.Uint32(data[12:]))
	flags, count = number.Uint16(data[8:]), int(number.Uint16(data[10:]))
	if self != id {
		return 0, 0, nil, fmt.Errorf("page %d contains the page ID %d", id, self)
	}
	if id+overflow >= c.pages || (id+overflow+1)*uint64(c.pageSize) > uint64(c.size) {
		return 0, 0, nil, fmt.Errorf("page %d is truncated: it has %d overflow pages, the file has %d bytes", id, overflow, c.size)
	}
	for used := id; used <= id+overflow; used++ {
		if c.seen[used] {
			return 0, 0, nil, fmt.Errorf("page %d is used twice", used)
		}
		c.seen[used] = true
	}
	if overflow == 0 {
		return flags, count, data, nil
	}
	whole := make([]byte, (overflow+1)*uint64(c.pageSize))
	copy(whole, data)
	return flags, count, whole, c.read(whole[c.pageSize:], id, int64(c.pageSize))
}

func (c *pageChecker) read(into []byte, id uint64, offset int64) error {
	if _, err := c.file.ReadAt(into, int64(id)*int64(c.pageSize)+offset); err != nil {
		return fmt.Errorf("page %d cannot be read, the file has %d bytes: %w", id, c.size, err)
	}
	return nil
}

// freelist validates the freelist page.
func (c *pageChecker) freelist(id uint64) error {
	flags, count, data, err := c.page(id, 0)
	if err != nil {
		return err
	}
	size := uint64(count)
	begin := pageHeader
	if count == 0xFFFF { // the count overflows the header and is stored in the first element
		size = binary.NativeEndian.Uint64(data[pageHeader:])
		begin += 8
	}
	if flags != freePage || size > uint64(len(data)-begin)/8 {
		return fmt.Errorf("page %d is not a list of %d free pages", id, size)
	}
	return nil
}

// tree validates the page with the given ID and all pages below it. bucket is the name of the
// bucket that the page belongs to, or empty for the root.
func (c *pageChecker) tree(id uint64, bucket string, depth int) error {
	if depth > maxTreeDepth {
		return fmt.Errorf("page %d is nested too deeply (%d levels)", id, depth)
	}
	flags, count, data, err := c.page(id, depth)
	if err != nil {
		return err
	}
	if flags == leafPage {
		return c.leaf(data, count, bucket, depth, fmt.Sprintf("page %d", id))
	}
	if flags != branchPage || count == 0 {
		return fmt.Errorf("page %d is not a tree page: its type is %#x, with %d elements", id, flags, count)
	}
	var last []byte
	for i := range count {
		element, ok := slice(data, pageHeader+i*pageElement, pageElement)
		if !ok {
			return fmt.Errorf("page %d is too small for %d elements", id, count)
		}
		number := binary.NativeEndian
		key, ok := slice(data, pageHeader+i*pageElement+int(number.Uint32(element)), int(number.Uint32(element[4:])))
		if !ok || (i > 0 && bytes.Compare(last, key) >= 0) {
			return fmt.Errorf("page %d has an invalid key %d", id, i)
		}
		last = key
		if err := c.tree(number.Uint64(element[8:]), bucket, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// leaf validates the elements of a leaf page. data is either a whole page or the inline page of a
// small bucket.
func (c *pageChecker) leaf(data []byte, count int, bucket string, depth int, where string) error {
	var last []byte
	for i := range count {
		element, ok := slice(data, pageHeader+i*pageElement, pageElement)
		if !ok {
			return fmt.Errorf("%s is too small for %d elements", where, count)
		}
		number := binary.NativeEndian
		begin, keyLength := pageHeader+i*pageElement+int(number.Uint32(element[4:])), int(number.Uint32(element[8:]))
		key, keyOK := slice(data, begin, keyLength)
		value, valueOK := slice(data, begin+keyLength, int(number.Uint32(element[12:])))
		if !keyOK || !valueOK || (i > 0 && bytes.Compare(last, key) >= 0) || (bucket == logBucket && keyLength != logKeyBytes) {
			return fmt.Errorf("%s has an invalid element %d", where, i)
		}
		last = key
		if number.Uint32(element)&bucketElement == 0 {
			if bucket == logBucket && c.entry != nil {
				if err := c.entry(key, value); err != nil {
					return err
				}
			}
			continue
		}
		if bucket != "" {
			return fmt.Errorf("%s has a bucket inside the bucket %q", where, bucket)
		}
		if err := c.bucket(string(key), value, depth, where); err != nil {
			return err
		}
	}
	return nil
}

// bucket validates a bucket, given its name and its value in a leaf page.
func (c *pageChecker) bucket(name string, value []byte, depth int, where string) error {
	if len(value) < bucketHeader || name == "" {
		return fmt.Errorf("%s has an invalid bucket %q", where, name)
	}
	c.buckets[name] = true
	number := binary.NativeEndian
	if root := number.Uint64(value); root != 0 {
		return c.tree(root, name, depth+1)
	}
	inline := value[bucketHeader:]
	if len(inline) < pageHeader || number.Uint16(inline[8:]) != leafPage {
		return fmt.Errorf("%s has an invalid bucket %q", where, name)
	}
	return c.leaf(inline, int(number.Uint16(inline[10:])), name, depth+1, fmt.Sprintf("the bucket %q in %s", name, where))
}

// slice returns length bytes of data at begin, if they are in range.
func slice(data []byte, begin, length int) ([]byte, bool) {
	if begin < 0 || length < 0 || begin > len(data) || length > len(data)-begin {
		return nil, false
	}
	return data[begin : begin+length], true
}
