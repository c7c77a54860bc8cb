//go:build rocksdb

// This shim exposes the parts of RocksDB's C++ API that the C API of 7.8 lacks, or offers only at the
// cost of several calls or copies per row. See shim.go.
#pragma once
#include <stddef.h>
#include <stdint.h>

#include "rocksdb/c.h"

#ifdef __cplusplus
extern "C" {
#endif

// Errors are returned in *err, which is NULL or a string that the caller must free.

// MS_MIN_SKIPS is the lowest limit to set on the internal keys that an iterator may skip. It is high
// enough for the iterator to get past all versions of one key.
enum { MS_MIN_SKIPS = 64 };

// MS_LARGE_ROW_BYTES is the value size from which a row does not share an SST block with other such rows.
enum { MS_LARGE_ROW_BYTES = 4 << 10 };

// ms_version returns the version of the linked library, which the caller frees.
char* ms_version();

// ms_log_to makes RocksDB pass its warnings to msLog instead of writing a log file, because its own
// logger aborts the process when the volume is full. logger is a Go handle, which msLogDone frees after
// the database is closed.
void ms_log_to(rocksdb_options_t* options, uintptr_t logger);

// ms_tolerate_full_volume keeps RocksDB usable after a compaction runs out of space. Otherwise RocksDB
// would never flush again, which stops the member. A flush that runs out of space still stops the
// member.
void ms_tolerate_full_volume(rocksdb_options_t* options);

// ms_tolerate_corrupt_compactions keeps RocksDB writable after a compaction finds corruption. report is a
// Go handle, which msCorruptCompactionsDone frees after the database is closed.
void ms_tolerate_corrupt_compactions(rocksdb_options_t* options, uintptr_t report);

// ms_separate_large_rows makes the options' block-based table factory put each large row into a separate
// SST block.
void ms_separate_large_rows(rocksdb_options_t* options);

// ms_writers returns the write barrier (class Writers) of a database that is opened with these options.
// The database owns the barrier.
void* ms_writers(rocksdb_options_t* options);

// ms_write applies a write batch in RocksDB's own encoding, bypassing RocksDB's WAL.
void ms_write(rocksdb_t* db, void* writers, const char* rep, size_t len, char** err);

// ms_free_blocks frees the cached memtable arena blocks that have not been used since the previous
// call. It returns the number of remaining blocks.
size_t ms_free_blocks();

// ms_flush flushes column families atomically and waits for the flush to finish.
void ms_flush(rocksdb_t* db, rocksdb_column_family_handle_t** cfs, size_t n, char** err);

// ms_compact flushes all column families and compacts cfs[which]. If the volume's free space falls
// below reserve, it stops early and removes its output (MS_CANCELED). It also stops if RocksDB runs out
// of space (MS_REFUSED), after which RocksDB refuses compactions for a few seconds.
enum { MS_COMPACTED, MS_CANCELED, MS_REFUSED };
int ms_compact(rocksdb_t* db, void* writers, rocksdb_column_family_handle_t** cfs, size_t n, size_t which,
               uint64_t reserve, char** err);

// ms_cancel_compactions cancels running calls to ms_compact and rejects new ones.
void ms_cancel_compactions(rocksdb_t* db);

// ms_free_space returns the free space of the volume in bytes.
uint64_t ms_free_space(rocksdb_t* db);

// ms_table_size holds the raw size of the keys and values in an SST file, and the size that they occupy there.
typedef struct {
  uint64_t raw, stored;
  uint64_t index;  // the part of stored that is the index and the filter
} ms_table_size;

// ms_table_sizes returns the sizes of a column family's *count SST files, in an array that the caller frees.
ms_table_size* ms_table_sizes(rocksdb_t* db, rocksdb_column_family_handle_t* cf, size_t* count);

// ms_verify verifies the checksums of all blocks in all SST files.
void ms_verify(rocksdb_t* db, char** err);

// ms_verify_table verifies the checksums of all blocks in one SST file.
void ms_verify_table(const char* path, char** err);

// ms_pin_files keeps RocksDB from deleting files until ms_unpin_files. Calls can be nested.
void ms_pin_files(rocksdb_t* db, char** err);
void ms_unpin_files(rocksdb_t* db, char** err);

// ms_live_files returns the names of the files that hold the flushed state, each after a slash, in a string
// that the caller frees. Only the first *manifest_bytes of the manifest belong to that state.
char* ms_live_files(rocksdb_t* db, uint64_t* manifest_bytes, char** err);

// ms_evict_pages asks the OS to drop a range of a file from the page cache.
void ms_evict_pages(int fd, int64_t offset, int64_t len);

// ms_snapshot and ms_release acquire and release a snapshot. Reads accept a NULL snapshot for the
// latest state.
const void* ms_snapshot(rocksdb_t* db);
void ms_release(rocksdb_t* db, const void* snapshot);

// MS_MAX_GET_KEYS is the maximum number of keys for ms_get. With more, MultiGet would need so much memory
// that the allocator would mmap it on every call.
enum { MS_MAX_GET_KEYS = 64 };

// ms_get looks up n keys, which are concatenated in keys. It fills value_lens, with -1 for a missing
// key, and returns the values for ms_take. It adds the blocks that it reads to the block cache only if
// fill_cache is nonzero.
void* ms_get(rocksdb_t* db, rocksdb_column_family_handle_t* cf, const void* snapshot, const char* keys,
             const uint32_t* key_lens, size_t n, int fill_cache, int64_t* value_lens, char** err);

// ms_take concatenates the values into dst and frees them.
void ms_take(void* values, char* dst);

// ms_walk looks up ascending keys with an iterator, which for adjacent keys is much cheaper than point
// lookups. It concatenates the values into buf, fills value_lens like ms_get, and returns the number of
// keys that it looked up. It stops early if the next value does not fit in buf, and sets *need to that
// value's length. It also stops if the keys are not ascending, or are so far apart that ms_get is
// faster.
size_t ms_walk(rocksdb_t* db, rocksdb_column_family_handle_t* cf, const void* snapshot,
               const char* keys, const uint32_t* key_lens, size_t n, char* buf, size_t cap,
               int64_t* value_lens, size_t* need, char** err);

// ms_scan_open starts a scan of the rows in [from, to). A NULL to means unbounded.
void* ms_scan_open(rocksdb_t* db, rocksdb_column_family_handle_t* cf, const void* snapshot,
                   const char* from, size_t from_len, const char* to, size_t to_len);

// ms_scan_next copies up to max_rows rows to buf, each as key length, value length (both uint32), key
// and value. It returns the number of rows, and sets *need to the size of the next row, or to 0 at the
// end.
size_t ms_scan_next(void* scan, char* buf, size_t cap, size_t max_rows, size_t* need, char** err);

void ms_scan_close(void* scan);

// ms_scan_step copies rows of the latest state to buf, like ms_scan_next, until it has examined *looks
// rows, including skipped deleted rows. It sets *looks to the number examined. It sets *next to the key
// to resume from, which the caller must free, or to NULL if there are no more rows. If the next row
// does not fit in the rest of buf, *need is its size; otherwise *need is 0.
size_t ms_scan_step(rocksdb_t* db, rocksdb_column_family_handle_t* cf, const char* from, size_t from_len,
                    const char* to, size_t to_len, char* buf, size_t cap, size_t* looks, size_t* need,
                    char** next, size_t* next_len, char** err);

// ms_merge_small_tables merges one run of adjacent small SST files, of at most max_bytes in total, if there is one.
void ms_merge_small_tables(rocksdb_t* db, rocksdb_column_family_handle_t* cf, uint64_t max_bytes, char** err);

// ms_tolerate_corruption_on_thread keeps the database writable if a compaction on the calling thread finds corruption.
void ms_tolerate_corruption_on_thread(int tolerate);

// ms_release_free_memory returns the free pages of the C heap to the OS.
void ms_release_free_memory(void);

// ms_load_open starts writing the SST files for one part of a bulk load into an empty column family.
// part is the index of that part.
void* ms_load_open(rocksdb_t* db, rocksdb_column_family_handle_t* cf, size_t part);

// ms_load_rows writes rows to the files. The rows use the encoding of ms_scan_next.
void ms_load_rows(void* load, const char* rows, size_t len, char** err);

// ms_load_end makes a part's files durable after its last row.
void ms_load_end(void* load, char** err);

// ms_load_add atomically ingests the files of n parts, in order, into the column family.
void ms_load_add(void** loads, size_t n, char** err);

// ms_load_close frees a load and deletes the files that were not ingested.
void ms_load_close(void* load);

#ifdef __cplusplus
}
#endif
