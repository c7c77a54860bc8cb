//go:build rocksdb

#include "shim.h"

#include <string.h>

#include <string>
#include <vector>

#include "rocksdb/db.h"

// See the copies in shim.cc.
struct rocksdb_t {
  rocksdb::DB* rep;
};
struct rocksdb_column_family_handle_t {
  rocksdb::ColumnFamilyHandle* rep;
};

namespace {

// kMinRunFiles is the fewest files that are worth a merge. A file is small if that many fit into one merge.
constexpr size_t kMinRunFiles = 8;

// FirstRun returns the first adjacent small files of a level that are worth a merge, or none.
std::vector<std::string> FirstRun(const rocksdb::LevelMetaData& level, uint64_t max_bytes) {
  std::vector<std::string> run;
  uint64_t bytes = 0;
  for (const rocksdb::SstFileMetaData& file : level.files) {
    const bool fits = file.size <= max_bytes / kMinRunFiles && bytes + file.size <= max_bytes;
    if (fits && !file.being_compacted) {
      run.push_back(file.name);
      bytes += file.size;
    } else if (run.size() >= kMinRunFiles) {
      break;
    } else {
      run.clear();
      bytes = 0;
    }
  }
  if (run.size() < kMinRunFiles) run.clear();
  return run;
}

}  // namespace

void ms_merge_small_tables(rocksdb_t* db, rocksdb_column_family_handle_t* cf, uint64_t max_bytes, char** err) {
  rocksdb::ColumnFamilyMetaData family;
  db->rep->GetColumnFamilyMetaData(cf->rep, &family);
  for (const rocksdb::LevelMetaData& level : family.levels) {
    const std::vector<std::string> run = FirstRun(level, max_bytes);
    if (level.level == 0 || run.empty()) continue;
    rocksdb::CompactionOptions o;
    o.compression = rocksdb::kDisableCompressionOption;  // selects the column family's compression
    ms_tolerate_corruption_on_thread(1);
    const rocksdb::Status s = db->rep->CompactFiles(o, cf->rep, run, level.level);
    ms_tolerate_corruption_on_thread(0);
    const bool lost_race = s.IsAborted() || s.IsInvalidArgument();  // another compaction has taken a file
    if (!s.ok() && !lost_race) *err = strdup(s.ToString().c_str());
    return;
  }
}
