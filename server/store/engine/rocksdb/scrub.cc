//go:build rocksdb

#include "shim.h"

#include <fcntl.h>
#include <string.h>

#include "rocksdb/options.h"
#include "rocksdb/sst_file_reader.h"
#include "rocksdb/table.h"

void ms_verify_table(const char* path, char** err) {
  // The reader is independent of the database, so it neither trusts nor fills the block cache.
  rocksdb::BlockBasedTableOptions table;
  table.no_block_cache = true;
  rocksdb::Options options;
  options.table_factory.reset(rocksdb::NewBlockBasedTableFactory(table));
  rocksdb::SstFileReader reader(options);
  rocksdb::Status s = reader.Open(path);
  if (s.ok()) s = reader.VerifyChecksum();
  if (!s.ok()) *err = strdup(s.ToString().c_str());
}

void ms_evict_pages(int fd, int64_t offset, int64_t len) {
#ifdef POSIX_FADV_DONTNEED
  posix_fadvise(fd, offset, len, POSIX_FADV_DONTNEED);  // only a hint, so a failure does not matter
#endif
}
