"""The cluster's shared data, encrypted in etcd: the document, subsystems' values, leases."""
