// Package conformance tests the muster binary against etcd, its clients and Kubernetes, and benchmarks it
// beside etcd. It is a separate module, so that Muster does not depend on them.
//
// Run it with "make etcd" and "make bench-etcd". The tests build muster, etcd and etcdctl, and need Linux and
// kube-apiserver. The fault tests and the Python clients are in cmd/muster/internal/e2e.
package conformance
