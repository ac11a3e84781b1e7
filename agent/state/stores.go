package state

// StoresVersion is the protocol version that introduced the etcd and ZooKeeper stores.
const StoresVersion = 6
