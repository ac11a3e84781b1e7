package znode

import (
	"encoding/binary"
	"strings"
)

// ConfigPath is the built-in node in which ZooKeeper publishes the members of its ensemble. In
// Muster the node is empty. Every client may read it.
const ConfigPath = "/zookeeper/config"

// builtins are the nodes that every tree has from the start. They cannot be deleted.
var builtins = []*Node{
	{Path: "/", Data: []byte{}, NumChildren: 1},
	{Path: "/zookeeper", Data: []byte{}, NumChildren: 2},
	{Path: ConfigPath, Data: []byte{}, Aversion: -1, ACL: ACL{{Perms: PermRead, Identity: anyone}}},
	{Path: "/zookeeper/quota", Data: []byte{}},
}

// ValidPath reports whether path is a valid path for a znode.
func ValidPath(path string) bool {
	if path == "/" {
		return true
	}
	if !strings.HasPrefix(path, "/") || strings.ContainsFunc(path, forbidden) {
		return false
	}
	for name := range strings.SplitSeq(path[1:], "/") {
		if name == "" || name == "." || name == ".." {
			return false
		}
	}
	return true
}

// forbidden reports whether ZooKeeper rejects the character r in paths. That also rejects invalid
// UTF-8, which decodes to the forbidden character U+FFFD.
func forbidden(r rune) bool {
	return r < 0x20 || (0x7f <= r && r <= 0x9f) || (0xd800 <= r && r <= 0xf8ff) || r >= 0xfff0
}

// HasParent reports whether path is well-formed enough to look up its parent: it has a slash and no
// NUL. For any other path, a create or delete fails at once with [BadArguments].
func HasParent(path string) bool {
	return strings.Contains(path, "/") && !strings.Contains(path, "\x00")
}

// Parent returns the path of a node's parent. The root is its own parent.
func Parent(path string) string {
	if slash := strings.LastIndexByte(path, '/'); slash > 0 {
		return path[:slash]
	}
	return "/"
}

// Name returns the last element of the node's path.
func (n *Node) Name() string { return n.Path[strings.LastIndexByte(n.Path, '/')+1:] }

// nodeKey returns the map key of a path, which is the path with its last slash replaced by NUL. The
// keys of a node's children then share a prefix that the keys of its grandchildren lack. An invalid
// path never has the same key as a valid one.
func nodeKey(path string) string {
	slash := strings.LastIndexByte(path, '/')
	switch {
	case path == "/":
		return path
	case slash < 0:
		return ""
	}
	return path[:slash] + "\x00" + path[slash+1:]
}

// childPrefix returns the prefix of the keys of a node's children.
func childPrefix(path string) string { return strings.TrimSuffix(path, "/") + "\x00" }

// numberKey returns a key that sorts like the non-negative number n.
func numberKey(n int64) string { return string(binary.BigEndian.AppendUint64(nil, uint64(n))) }
