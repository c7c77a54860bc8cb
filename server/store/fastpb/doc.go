// Package fastpb decodes the most common write requests with fewer allocations than the protobuf library.
// A write is decoded by the RPC server and again by every member that applies it.
//
// The fast paths accept only encodings that they fully understand, and fall back to proto.Unmarshal for
// everything else. The result must always equal that of proto.Unmarshal, because all members have to
// apply a command in the same way. Decoded keys and values may alias the input.
package fastpb
