//go:build rocksdb

#include "shim.h"

#include <stdlib.h>
#include <string.h>

#include <algorithm>
#include <memory>
#include <string>

#include "rocksdb/db.h"
#include "rocksdb/options.h"
#include "rocksdb/perf_context.h"
#include "rocksdb/perf_level.h"

using rocksdb::Slice;

// These structs mirror the handles of RocksDB's C API; see shim.cc.
struct rocksdb_t {
  rocksdb::DB* rep;
};
struct rocksdb_column_family_handle_t {
  rocksdb::ColumnFamilyHandle* rep;
};

namespace {

// ExaminedRows counts the rows that this thread's iterators examine, including deleted rows.
class ExaminedRows {
 public:
  ExaminedRows() : level_(rocksdb::GetPerfLevel()) {
    rocksdb::SetPerfLevel(rocksdb::PerfLevel::kEnableCount);
    before_ = Now();
  }
  ~ExaminedRows() { rocksdb::SetPerfLevel(level_); }
  uint64_t Count() const { return Now() - before_; }

 private:
  static uint64_t Now() {
    const rocksdb::PerfContext* c = rocksdb::get_perf_context();
    return c->internal_key_skipped_count + c->internal_delete_skipped_count;
  }
  const rocksdb::PerfLevel level_;
  uint64_t before_;
};

void CopyResumeKey(const Slice& key, char** next, size_t* next_len) {
  *next = static_cast<char*>(malloc(key.size() + 1));
  memcpy(*next, key.data(), key.size());
  *next_len = key.size();
}

}  // namespace

size_t ms_scan_step(rocksdb_t* db, rocksdb_column_family_handle_t* cf, const char* from, size_t from_len,
                    const char* to, size_t to_len, char* buf, size_t cap, size_t* looks, size_t* need,
                    char** next, size_t* next_len, char** err) {
  const uint64_t max_rows = std::max<uint64_t>(*looks, 1);
  rocksdb::ReadOptions o;
  o.ignore_range_deletions = true;  // see At in shim.cc
  o.fill_cache = false;
  o.max_skippable_internal_keys = std::max<uint64_t>(max_rows, MS_MIN_SKIPS);
  const Slice bound(to, to_len);
  if (to != nullptr) o.iterate_upper_bound = &bound;
  const ExaminedRows examined;
  const std::unique_ptr<rocksdb::Iterator> it(db->rep->NewIterator(o, cf->rep));
  size_t rows = 0;
  *need = 0;
  for (it->Seek(Slice(from, from_len)); it->Valid(); it->Next(), rows++) {
    const Slice key = it->key(), value = it->value();
    const uint32_t lens[2] = {static_cast<uint32_t>(key.size()), static_cast<uint32_t>(value.size())};
    const size_t size = sizeof(lens) + key.size() + value.size();
    if (size > cap) *need = size;
    if (size > cap || examined.Count() >= max_rows) {
      CopyResumeKey(key, next, next_len);
      break;
    }
    memcpy(buf, lens, sizeof(lens));
    memcpy(buf + sizeof(lens), key.data(), key.size());
    memcpy(buf + sizeof(lens) + key.size(), value.data(), value.size());
    buf += size;
    cap -= size;
  }
  *looks = examined.Count();
  const rocksdb::Status s = it->status();
  if (s.IsIncomplete()) {  // the iterator reached its limit of skipped deleted rows
    std::string at;
    const rocksdb::Status known = it->GetProperty("rocksdb.iterator.internal-key", &at);
    if (known.ok()) CopyResumeKey(at, next, next_len);
    else *err = strdup(known.ToString().c_str());
  } else if (!s.ok()) {
    *err = strdup(s.ToString().c_str());
  }
  return rows;
}
