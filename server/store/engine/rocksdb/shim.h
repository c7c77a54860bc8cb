//go:build rocksdb

// The calls of RocksDB's C++ interface that its C interface of 7.8 lacks, or
// has only in a form that costs several calls or copies a row. See shim.go.
#pragma once
#include <stddef.h>
#include <stdint.h>

#include "rocksdb/c.h"

#ifdef __cplusplus
extern "C" {
#endif

// Errors are returned in *err: nil, or text that the caller frees.

// MS_LEAST_SKIPS is more than an iterator needs to get past one key, whatever versions it has.
enum { MS_LEAST_SKIPS = 64 };

// ms_version returns the version of the linked library, which the caller frees.
char* ms_version();

// ms_log_to makes RocksDB pass its warnings to msLog instead of writing a file: its own
// logger aborts the process when the volume is full. logger is a Go handle, which
// msLogDone frees after the database is closed.
void ms_log_to(rocksdb_options_t* options, uintptr_t logger);

// ms_outlive_full_volume makes RocksDB go on after a compaction found no room. Otherwise it
// would never flush again, which stops the member. A flush that found no room stops it.
void ms_outlive_full_volume(rocksdb_options_t* options);

// ms_writers returns the Writers of a database that is opened with these options, which some calls
// need. The database owns them.
void* ms_writers(rocksdb_options_t* options);

// ms_write applies a write batch, given in RocksDB's own representation,
// without the write-ahead log.
void ms_write(rocksdb_t* db, void* writers, const char* rep, size_t len, char** err);

// ms_free_blocks frees memory that was kept for memtables, if none has needed it since the last
// call. It returns how many blocks are left.
size_t ms_free_blocks();

// ms_flush flushes column families as one atomic step and waits for it.
void ms_flush(rocksdb_t* db, rocksdb_column_family_handle_t** cfs, size_t n, char** err);

// ms_compact flushes all column families and rewrites the one with the number which. If the
// volume gets less room than reserve, it ends early and removes what it has written
// (MS_CANCELED). It also ends if RocksDB finds no room (MS_REFUSED); RocksDB then refuses further
// compactions for some seconds.
enum { MS_COMPACTED, MS_CANCELED, MS_REFUSED };
int ms_compact(rocksdb_t* db, void* writers, rocksdb_column_family_handle_t** cfs, size_t n, size_t which,
               uint64_t reserve, char** err);

// ms_end_compactions ends running calls of ms_compact and refuses new ones.
void ms_end_compactions(rocksdb_t* db);

// ms_room returns the free space of the volume in bytes.
uint64_t ms_room(rocksdb_t* db);

// ms_packing returns the length of the keys and values in the table files of a column family
// in rows, and the bytes that they take there in packed.
void ms_packing(rocksdb_t* db, rocksdb_column_family_handle_t* cf, uint64_t* rows, uint64_t* packed);

// ms_verify verifies the checksums of all blocks of all table files.
void ms_verify(rocksdb_t* db, char** err);

// ms_snapshot and ms_release open and close a snapshot. Reads take NULL for
// the newest state.
const void* ms_snapshot(rocksdb_t* db);
void ms_release(rocksdb_t* db, const void* snapshot);

// ms_get looks up n keys, which lie one behind the other in keys. It fills
// value_lens, with -1 for a missing key, and returns the values, for ms_take. Once the values have
// max_bytes, it sets the other lengths to MS_NOT_READ.
#define MS_NOT_READ -2
void* ms_get(rocksdb_t* db, rocksdb_column_family_handle_t* cf, const void* snapshot,
             const char* keys, const uint32_t* key_lens, size_t n, size_t max_bytes, int64_t* value_lens,
             char** err);

// ms_take copies the values one behind the other to dst and frees them.
void ms_take(void* values, char* dst);

// ms_walk looks up ascending keys with an iterator. For keys that follow each other, that
// costs a fraction of a lookup each. It copies the values one behind the other to buf, fills
// value_lens as ms_get does, and returns how many keys it has looked up. It stops early when
// the next value does not fit into buf, and sets *need to its length. It also stops when the
// keys do not ascend, or are so far apart that ms_get is faster.
size_t ms_walk(rocksdb_t* db, rocksdb_column_family_handle_t* cf, const void* snapshot,
               const char* keys, const uint32_t* key_lens, size_t n, char* buf, size_t cap,
               int64_t* value_lens, size_t* need, char** err);

// ms_scan_open begins a scan of the rows from <= key < to. It is unbounded if to is NULL.
void* ms_scan_open(rocksdb_t* db, rocksdb_column_family_handle_t* cf, const void* snapshot,
                   const char* from, size_t from_len, const char* to, size_t to_len);

// ms_scan_next copies up to max_rows rows to buf, each as key length, value length (both
// uint32), key, value. It returns their number, and sets *need to the size of the next row,
// or to 0 at the end.
size_t ms_scan_next(void* scan, char* buf, size_t cap, size_t max_rows, size_t* need, char** err);

void ms_scan_close(void* scan);

// ms_scan_step copies rows of the newest state to buf, as ms_scan_next does, until it has looked
// at *looks rows. It counts the deleted ones, which it steps over, and sets *looks to the number.
// It returns the key to go on with in *next, which the caller frees; NULL: there are no more rows.
// If the next row does not fit into what is left of buf, *need is its size, and otherwise 0.
size_t ms_scan_step(rocksdb_t* db, rocksdb_column_family_handle_t* cf, const char* from, size_t from_len,
                    const char* to, size_t to_len, char* buf, size_t cap, size_t* looks, size_t* need,
                    char** next, size_t* next_len, char** err);

// ms_load_open begins to write the table files for a part of the rows of an empty column
// family. part is the number of the part.
void* ms_load_open(rocksdb_t* db, rocksdb_column_family_handle_t* cf, size_t part);

// ms_load_rows writes rows to the files. They are encoded as by ms_scan_next.
void ms_load_rows(void* load, const char* rows, size_t len, char** err);

// ms_load_end makes the files of a part durable after its last row.
void ms_load_end(void* load, char** err);

// ms_load_add adds the files of n parts, in their order, to the column family in one step.
void ms_load_add(void** loads, size_t n, char** err);

// ms_load_close ends a load, and removes the files that were not added.
void ms_load_close(void* load);

#ifdef __cplusplus
}
#endif
