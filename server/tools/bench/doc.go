// Package bench is a load generator for servers of etcd's v3 API.
//
// A scenario is the load of one run. Most scenarios send single requests in a closed
// loop: each slot sends its next request once it has checked the reply to the last one.
// Requests depend only on the seed, so that two servers get the same ones. A wrong
// reply is an error, and so is a refused request.
//
// There are two clients. server/tools/bench/lean needs so little CPU time that it does not hide the
// speed of the server. clientv3 is the client that programs use. The loader measures its own
// CPU time, and the CPU time of servers on the same machine.
//
// It imports no other package of this repository, and does not know which server it
// measures.
package bench
