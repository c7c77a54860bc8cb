// This header lets one version of grocksdb compile against every supported RocksDB.
//
// grocksdb wraps all of RocksDB's C API, so each of its releases compiles only against the RocksDB
// release that it was written for. MetaStore calls a small, stable part of that API. hack/build/rocksdb.sh
// puts this directory first on the include path, and the header replaces each function that RocksDB
// removed or changed after 7.8 with a stub of the old signature. The stubs apply to every version,
// so a call to one of them aborts in the tests no matter which RocksDB is installed.
//
// To support a new RocksDB release, add the functions that the compiler reports.
#pragma once

#include_next "rocksdb/c.h"

#ifndef __cplusplus
#include <stdio.h>
#include <stdlib.h>

#define MS_STUB(result, name, ...)                                               \
  static inline result ms_stub_##name(__VA_ARGS__) {                             \
    fputs(#name " is not available in every supported RocksDB version\n", stderr); \
    abort();                                                                     \
  }

// Removed or changed by RocksDB 8.
MS_STUB(void, rocksdb_block_based_options_set_block_cache_compressed, rocksdb_block_based_table_options_t* o, rocksdb_cache_t* c)
#define rocksdb_block_based_options_set_block_cache_compressed ms_stub_rocksdb_block_based_options_set_block_cache_compressed
MS_STUB(void, rocksdb_options_set_plain_table_factory, rocksdb_options_t* o, uint32_t a, int b, double c, size_t d)
#define rocksdb_options_set_plain_table_factory ms_stub_rocksdb_options_set_plain_table_factory

// Removed or changed by RocksDB 9.
MS_STUB(void, rocksdb_enable_file_deletions, rocksdb_t* db, unsigned char force, char** err)
#define rocksdb_enable_file_deletions ms_stub_rocksdb_enable_file_deletions
MS_STUB(int, rocksdb_options_get_access_hint_on_compaction_start, rocksdb_options_t* o)
#define rocksdb_options_get_access_hint_on_compaction_start ms_stub_rocksdb_options_get_access_hint_on_compaction_start
MS_STUB(void, rocksdb_options_set_access_hint_on_compaction_start, rocksdb_options_t* o, int v)
#define rocksdb_options_set_access_hint_on_compaction_start ms_stub_rocksdb_options_set_access_hint_on_compaction_start

// Removed or changed by RocksDB 10.
MS_STUB(void, rocksdb_delete_file, rocksdb_t* db, const char* name)
#define rocksdb_delete_file ms_stub_rocksdb_delete_file
MS_STUB(int, rocksdb_options_get_max_write_buffer_number_to_maintain, rocksdb_options_t* o)
#define rocksdb_options_get_max_write_buffer_number_to_maintain ms_stub_rocksdb_options_get_max_write_buffer_number_to_maintain
MS_STUB(void, rocksdb_options_set_max_write_buffer_number_to_maintain, rocksdb_options_t* o, int v)
#define rocksdb_options_set_max_write_buffer_number_to_maintain ms_stub_rocksdb_options_set_max_write_buffer_number_to_maintain

// Removed or changed by RocksDB 11.
MS_STUB(unsigned char, rocksdb_options_get_skip_checking_sst_file_sizes_on_db_open, rocksdb_options_t* o)
#define rocksdb_options_get_skip_checking_sst_file_sizes_on_db_open ms_stub_rocksdb_options_get_skip_checking_sst_file_sizes_on_db_open
MS_STUB(void, rocksdb_options_set_skip_checking_sst_file_sizes_on_db_open, rocksdb_options_t* o, unsigned char v)
#define rocksdb_options_set_skip_checking_sst_file_sizes_on_db_open ms_stub_rocksdb_options_set_skip_checking_sst_file_sizes_on_db_open
MS_STUB(void, rocksdb_readoptions_set_managed, rocksdb_readoptions_t* o, unsigned char v)
#define rocksdb_readoptions_set_managed ms_stub_rocksdb_readoptions_set_managed
MS_STUB(rocksdb_slicetransform_t*, rocksdb_slicetransform_create, void* state, ...)
#define rocksdb_slicetransform_create ms_stub_rocksdb_slicetransform_create
MS_STUB(rocksdb_writebatch_wi_t*, rocksdb_writebatch_wi_create_from, const char* rep, size_t size)
#define rocksdb_writebatch_wi_create_from ms_stub_rocksdb_writebatch_wi_create_from

#endif
