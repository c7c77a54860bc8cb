//go:build rocksdb

#include "shim.h"

#ifdef __GLIBC__
#include <malloc.h>
#endif
#include <stdio.h>
#include <string.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <future>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

#include "rocksdb/db.h"
#include "rocksdb/env.h"
#include "rocksdb/listener.h"
#include "rocksdb/options.h"
#include "rocksdb/snapshot.h"
#include "rocksdb/sst_file_manager.h"
#include "rocksdb/sst_file_writer.h"
#include "rocksdb/table_properties.h"
#include "rocksdb/version.h"
#include "rocksdb/write_batch.h"

using rocksdb::ColumnFamilyHandle;
using rocksdb::DB;
using rocksdb::PinnableSlice;
using rocksdb::ReadOptions;
using rocksdb::Slice;
using rocksdb::Snapshot;
using rocksdb::Status;

// The handles of RocksDB's C API are structs with one member (db/c.cc). These copies must match them;
// otherwise every test that opens a database would fail.
struct rocksdb_t {
  DB* rep;
};
struct rocksdb_column_family_handle_t {
  ColumnFamilyHandle* rep;
};
struct rocksdb_options_t {
  rocksdb::Options rep;
};

// These functions are implemented in Go, in log.go.
extern "C" void msLog(uintptr_t logger, int error, char* text, size_t len);
extern "C" void msLogDone(uintptr_t logger);

namespace {

// kMaxRetainedBatchBytes is the largest batch buffer that is reused.
constexpr size_t kMaxRetainedBatchBytes = 1 << 20;

void SetError(const Status& s, char** err) {
  if (!s.ok()) *err = strdup(s.ToString().c_str());
}

// At returns the options for reading at a snapshot. Reads ignore range tombstones, which this engine
// never writes, because iterators that check for them lose the error from a corrupt SST file.
ReadOptions At(const void* snapshot) {
  ReadOptions o;
  o.ignore_range_deletions = true;
  o.snapshot = static_cast<const Snapshot*>(snapshot);
  o.verify_checksums = true;
  return o;
}

struct Values {
  std::vector<PinnableSlice> rows;
};

// Scan wraps an iterator. An iterator pins the SST files that it started with even after a compaction
// has replaced them, which can fill a small volume. So a scan of a snapshot periodically reopens its
// iterator.
class Scan {
 public:
  Scan(DB* db, ColumnFamilyHandle* cf, const ReadOptions& o, const Slice& from, const char* to, size_t to_len)
      : db_(db), cf_(cf), options_(o) {
    if (to != nullptr) {
      to_.assign(to, to_len);
      bound_ = to_;
      options_.iterate_upper_bound = &bound_;
    }
    Open(from);
  }

  rocksdb::Iterator* Next() {
    if (options_.snapshot != nullptr && it_->Valid() && std::chrono::steady_clock::now() - opened_ > kMaxIteratorAge) {
      Open(it_->key().ToString());
    }
    return it_.get();
  }

 private:
  static constexpr std::chrono::milliseconds kMaxIteratorAge{100};

  void Open(const Slice& from) {
    it_.reset(db_->NewIterator(options_, cf_));
    it_->Seek(from);
    opened_ = std::chrono::steady_clock::now();
  }

  DB* const db_;
  ColumnFamilyHandle* const cf_;
  ReadOptions options_;
  std::string to_;
  Slice bound_;
  std::unique_ptr<rocksdb::Iterator> it_;
  std::chrono::steady_clock::time_point opened_;
};

struct Load {
  Load(DB* d, ColumnFamilyHandle* c, size_t n) : db(d), cf(c), part(n), options(d->GetOptions(c)) {}
  ~Load() {
    Finished();
    writer.reset();
    for (const std::string& name : files) db->GetEnv()->DeleteFile(name);  // ingested files were already moved
  }

  Status Add(const Slice& key, const Slice& value) {
    if (!writer) {
      files.push_back(db->GetName() + "/load-" + std::to_string(cf->GetID()) + "-" + std::to_string(part) + "-" +
                      std::to_string(files.size()));
      writer.reset(new rocksdb::SstFileWriter(rocksdb::EnvOptions(options), options, cf, /*invalidate_page_cache=*/false));
      Status s = writer->Open(files.back());
      if (!s.ok()) return s;
      bytes = 0;
    }
    bytes += key.size() + value.size();
    Status s = writer->Put(key, value);
    // Use the same file size as compactions.
    return s.ok() && bytes >= options.target_file_size_base ? Finish() : s;
  }

  // Finish starts a thread that completes and syncs the open file while the next file is written. It
  // returns the status of the previous file.
  Status Finish() {
    const Status s = Finished();
    if (writer) finishing = std::async([w = std::move(writer)] { return w->Finish(); });
    return s;
  }

  // Finished waits for the thread that Finish started and returns its status.
  Status Finished() { return finishing.valid() ? finishing.get() : Status::OK(); }

  DB* const db;
  ColumnFamilyHandle* const cf;
  const size_t part;
  const rocksdb::Options options;
  std::vector<std::string> files;
  std::string first, last;  // smallest and largest key; ms_load_rows updates last before it returns
  std::unique_ptr<rocksdb::SstFileWriter> writer;
  std::future<Status> finishing;
  uint64_t bytes = 0;
};

class GoLogger : public rocksdb::Logger {
 public:
  explicit GoLogger(uintptr_t logger) : Logger(rocksdb::WARN_LEVEL), logger_(logger) {}
  ~GoLogger() override { msLogDone(logger_); }
  rocksdb::Status Close() override { return Status::OK(); }
  void LogHeader(const char*, va_list) override {}  // would log all options on every open
  using Logger::Logv;
  void Logv(const rocksdb::InfoLogLevel level, const char* format, va_list ap) override {
    if (level < rocksdb::WARN_LEVEL || level > rocksdb::FATAL_LEVEL) return;
    // Newer releases warn about this read-ahead estimate for every ingested file, and thus on every
    // restore.
    if (strstr(format, "Tail prefetch size") != nullptr) return;
    char text[1024];
    const int n = vsnprintf(text, sizeof(text), format, ap);
    if (n < 0) return;
    msLog(logger_, level > rocksdb::WARN_LEVEL, text, std::min<size_t>(n, sizeof(text) - 1));
  }

 private:
  const uintptr_t logger_;
};

uint64_t FreeSpace(DB* db) {
  uint64_t bytes = 0;
  return db->GetEnv()->GetFreeSpace(db->GetName(), &bytes).ok() ? bytes : UINT64_MAX;
}

// FreeSpaceMonitor sets low when the volume's free space falls below reserve. It polls for as long as it
// exists, often enough that little can be written between two checks.
class FreeSpaceMonitor {
 public:
  FreeSpaceMonitor(DB* db, uint64_t reserve) : thread_([this, db, reserve] {
    std::unique_lock<std::mutex> lock(mu_);
    while (!low && !wake_.wait_for(lock, std::chrono::milliseconds(5), [this] { return done_; })) {
      low = FreeSpace(db) < reserve;
    }
  }) {}
  ~FreeSpaceMonitor() {
    {
      std::lock_guard<std::mutex> lock(mu_);
      done_ = true;
    }
    wake_.notify_one();
    thread_.join();
  }

  std::atomic<bool> low{false};

 private:
  std::mutex mu_;
  std::condition_variable wake_;
  bool done_ = false;
  std::thread thread_;  // declared last, because it uses the other members
};

// Writers blocks writes while a manual compaction starts its flush. RocksDB before 8.1 selects the
// column families that have unflushed rows before it stops writes. If a batch wrote the first row of
// another column family in between, the flush would persist only part of that batch.
class Writers : public rocksdb::EventListener {
 public:
  // mu is held during every write, so holding it blocks writes.
  std::mutex mu;

  // Compact calls compact, and blocks writes until RocksDB itself has stopped them for the flush.
  // Writes do not wait for the flush to finish.
  template <typename F>
  Status Compact(DB* db, F compact) {
    std::unique_lock<std::mutex> lock(mu);
    // OnMemTableSealed fires only for a non-empty memtable. The default column family has no rows, so
    // this deletes nothing.
    rocksdb::WriteOptions o;
    o.disableWAL = true;
    Status s = db->Delete(o, Slice());
    if (!s.ok()) return s;
    stopped_ = &lock;
    s = compact();
    stopped_ = nullptr;
    return s;
  }

  // OnMemTableSealed is called by the thread that starts a flush, after it has stopped writes.
  void OnMemTableSealed(const rocksdb::MemTableInfo&) override {
    if (stopped_ != nullptr && stopped_->owns_lock()) stopped_->unlock();
  }

 private:
  // stopped_ is the lock held by this thread's call to Compact.
  static thread_local std::unique_lock<std::mutex>* stopped_;
};

thread_local std::unique_lock<std::mutex>* Writers::stopped_ = nullptr;

// FinalErrors makes every error that stops writes fatal, so that it stops the member. RocksDB would
// otherwise recover by itself from a flush that ran out of space. After such a recovery, version 7.8 no
// longer waits for flushes, and reports rows as durable before they are.
class FinalErrors : public rocksdb::EventListener {
 public:
  void OnBackgroundError(rocksdb::BackgroundErrorReason, Status* error) override {
    if (error->severity() == Status::kHardError) *error = Status(*error, Status::kFatalError);
  }
  void OnErrorRecoveryBegin(rocksdb::BackgroundErrorReason, Status error, bool* recover) override {
    if (error.severity() >= Status::kFatalError) *recover = false;
  }
};

char* Append(char* dst, const Slice& s) {
  memcpy(dst, s.data(), s.size());
  return dst + s.size();
}

using Families = std::vector<ColumnFamilyHandle*>;

Families FamiliesOf(rocksdb_column_family_handle_t** cfs, size_t n) {
  Families families;
  for (size_t i = 0; i < n; i++) families.push_back(cfs[i]->rep);
  return families;
}

Status Flush(DB* db, const Families& families) {
  rocksdb::FlushOptions o;
  o.wait = true;
  // Writes continue during a flush. If the memtables are full, this flush waits for the running one
  // instead of stalling writes.
  o.allow_write_stall = false;
  return db->Flush(o, families);
}

// Flushing reports whether a flush is running or pending.
bool Flushing(DB* db, const Families& families) {
  return std::any_of(families.begin(), families.end(), [db](ColumnFamilyHandle* cf) {
    uint64_t full = 0;
    return db->GetIntProperty(cf, DB::Properties::kNumImmutableMemTable, &full) && full > 0;
  });
}

#ifdef __GLIBC__
// BoundAllocator limits the unused memory that glibc's allocator retains, for the whole process.
// Goroutines call in from many threads, and glibc spreads threads over several arenas, each of which
// retains the memory freed in it. That used twice the size of the block cache. Buffers of 128 KiB or
// more are mmapped, so that freeing them returns them to the OS; glibc would otherwise raise that
// threshold dynamically. The heap shrinks only once 4 MiB at its end are free, or every batch of lookups
// would return its blocks to the OS and fault them in again. This runs before a second thread exists,
// because a thread keeps its arena.
__attribute__((constructor)) void BoundAllocator() {
  mallopt(M_ARENA_MAX, 1);
  mallopt(M_MMAP_THRESHOLD, 128 << 10);
  mallopt(M_TRIM_THRESHOLD, 4 << 20);
}
#endif

}  // namespace

char* ms_version() { return strdup(rocksdb::GetRocksVersionAsString().c_str()); }

void ms_log_to(rocksdb_options_t* options, uintptr_t logger) {
  options->rep.info_log = std::make_shared<GoLogger>(logger);
}

void ms_tolerate_full_volume(rocksdb_options_t* options) {
  options->rep.sst_file_manager.reset(rocksdb::NewSstFileManager(options->rep.env));
  options->rep.listeners.push_back(std::make_shared<FinalErrors>());
}

void* ms_writers(rocksdb_options_t* options) {
  auto writers = std::make_shared<Writers>();
  options->rep.listeners.push_back(writers);
  return writers.get();
}

void ms_write(rocksdb_t* db, void* writers, const char* rep, size_t len, char** err) {
  // Allocating memory for a large batch costs more than copying it, so one buffer is reused. Writes are
  // rarely concurrent.
  static std::mutex mu;
  static std::string retained;
  std::string copy;
  {
    std::lock_guard<std::mutex> lock(mu);
    copy.swap(retained);
  }
  copy.assign(rep, len);
  rocksdb::WriteOptions o;
  o.disableWAL = true;
  rocksdb::WriteBatch batch(std::move(copy));
  {
    std::lock_guard<std::mutex> lock(static_cast<Writers*>(writers)->mu);
    SetError(db->rep->Write(o, &batch), err);
  }
  copy.swap(const_cast<std::string&>(batch.Data()));
  if (copy.capacity() <= kMaxRetainedBatchBytes) {
    std::lock_guard<std::mutex> lock(mu);
    copy.swap(retained);
  }
}

void ms_flush(rocksdb_t* db, rocksdb_column_family_handle_t** cfs, size_t n, char** err) {
  SetError(Flush(db->rep, FamiliesOf(cfs, n)), err);
}

int ms_compact(rocksdb_t* db, void* writers, rocksdb_column_family_handle_t** cfs, size_t n, size_t which,
               uint64_t reserve, char** err) {
  rocksdb::CompactRangeOptions o;
  o.allow_write_stall = true;  // do not wait while writes are blocked
  o.exclusive_manual_compaction = false;
  o.bottommost_level_compaction = rocksdb::BottommostLevelCompaction::kForceOptimized;
  int end = MS_COMPACTED;
  Status s;
  {
    FreeSpaceMonitor watch(db->rep, reserve);
    o.canceled = &watch.low;
    // Wait for a running flush first. Sequential flushes do not use up the memtables, so writes do not
    // stall.
    const Families families = FamiliesOf(cfs, n);
    if (Flushing(db->rep, families)) s = Flush(db->rep, families);
    if (s.ok()) {
      s = static_cast<Writers*>(writers)->Compact(
          db->rep, [&] { return db->rep->CompactRange(o, cfs[which]->rep, nullptr, nullptr); });
    }
    if (s.IsNoSpace()) end = MS_REFUSED;
    else if (!s.ok() && watch.low) end = MS_CANCELED;
  }
  if (end == MS_COMPACTED) {
    SetError(s, err);
    return end;
  }
  // A canceled compaction leaves its files until RocksDB next scans for obsolete files, which is hours
  // later. Disabling and re-enabling file deletions triggers that scan immediately.
  ms_pin_files(db, err);
  if (*err == nullptr) ms_unpin_files(db, err);
  return end;
}

void ms_cancel_compactions(rocksdb_t* db) { db->rep->DisableManualCompaction(); }

uint64_t ms_free_space(rocksdb_t* db) { return FreeSpace(db->rep); }

ms_table_size* ms_table_sizes(rocksdb_t* db, rocksdb_column_family_handle_t* cf, size_t* count) {
  constexpr uint64_t kSequenceBytes = 8;  // RocksDB appends a sequence number to every key
  rocksdb::TablePropertiesCollection tables;
  *count = 0;
  if (!db->rep->GetPropertiesOfAllTables(cf->rep, &tables).ok()) return nullptr;
  auto* sizes = static_cast<ms_table_size*>(malloc(tables.size() * sizeof(ms_table_size)));
  if (sizes == nullptr) return nullptr;
  for (const auto& table : tables) {
    const rocksdb::TableProperties& p = *table.second;
    sizes[(*count)++] = {p.raw_key_size - std::min(p.raw_key_size, kSequenceBytes * p.num_entries) + p.raw_value_size,
                         p.data_size + p.index_size + p.filter_size, p.index_size + p.filter_size};
  }
  return sizes;
}

void ms_verify(rocksdb_t* db, char** err) {
  ReadOptions o;
  o.fill_cache = false;
  SetError(db->rep->VerifyChecksum(o), err);
}

const void* ms_snapshot(rocksdb_t* db) { return db->rep->GetSnapshot(); }

void ms_release(rocksdb_t* db, const void* snapshot) {
  db->rep->ReleaseSnapshot(static_cast<const Snapshot*>(snapshot));
}

void* ms_get(rocksdb_t* db, rocksdb_column_family_handle_t* cf, const void* snapshot, const char* keys,
             const uint32_t* key_lens, size_t n, int fill_cache, int64_t* value_lens, char** err) {
  std::unique_ptr<Values> values(new Values);
  values->rows.resize(n);
  PinnableSlice* rows = values->rows.data();
  Slice slices[MS_MAX_GET_KEYS];
  Status statuses[MS_MAX_GET_KEYS];
  bool sorted = true;
  for (size_t i = 0; i < n; i++) {
    slices[i] = Slice(keys, key_lens[i]);
    keys += slices[i].size();
    sorted = sorted && (i == 0 || slices[i - 1].compare(slices[i]) < 0);
  }
  ReadOptions o = At(snapshot);
  o.fill_cache = fill_cache;
  if (n == 1) {
    statuses[0] = db->rep->Get(o, cf->rep, slices[0], rows);
  } else {
    db->rep->MultiGet(o, cf->rep, n, slices, rows, statuses, sorted);
  }
  for (size_t i = 0; i < n; i++) {
    if (!statuses[i].ok() && !statuses[i].IsNotFound()) {
      SetError(statuses[i], err);
      return nullptr;
    }
    value_lens[i] = statuses[i].ok() ? static_cast<int64_t>(rows[i].size()) : -1;
  }
  return values.release();
}

// ms_walk steps over at most kSteps unwanted rows before it seeks. It gives up once it has needed
// kSeeks more seeks than it has found keys without seeking. Among large rows, where every step reads a
// block, it gives up at the first unwanted row.
constexpr int kSteps = 3, kSeeks = 8;

size_t ms_walk(rocksdb_t* db, rocksdb_column_family_handle_t* cf, const void* snapshot,
               const char* keys, const uint32_t* key_lens, size_t n, char* buf, size_t cap,
               int64_t* value_lens, size_t* need, char** err) {
  ReadOptions o = At(snapshot);
  o.max_skippable_internal_keys = MS_MIN_SKIPS;
  std::unique_ptr<rocksdb::Iterator> it(db->rep->NewIterator(o, cf->rep));
  // The iterator stops after skipping that many deleted rows; a seek is then faster.
  const auto stopped = [&it] { return !it->Valid() && it->status().IsIncomplete(); };
  *need = 0;
  Slice last;
  int seeks = 0;
  for (size_t i = 0; i < n; i++) {
    const Slice key(keys, key_lens[i]);
    keys += key.size();
    if (i == 0) {
      it->Seek(key);
    } else if (last.compare(key) > 0 || seeks >= 2 * kSeeks) {
      return i;
    }
    for (int step = 0; it->Valid() && it->key().compare(key) < 0; step++) {
      if (step == 1 && i > 0 && value_lens[i - 1] >= MS_LARGE_ROW_BYTES) return i;
      if (step == kSteps) {
        it->Seek(key);
        seeks += 2;
        break;
      }
      it->Next();
    }
    if (stopped()) {
      it->Seek(key);
      seeks += 2;
    }
    if (!it->Valid() && !it->status().ok() && !stopped()) {  // if it stops again, the key does not exist
      SetError(it->status(), err);
      return i;
    }
    last = key;
    seeks = std::max(seeks - 1, 0);
    value_lens[i] = -1;
    if (!it->Valid() || it->key() != key) continue;
    const Slice value = it->value();
    if (value.size() > cap) {
      *need = value.size();
      return i;
    }
    value_lens[i] = static_cast<int64_t>(value.size());
    buf = Append(buf, value);
    cap -= value.size();
  }
  return n;
}

void ms_take(void* values, char* dst) {
  std::unique_ptr<Values> v(static_cast<Values*>(values));
  for (const PinnableSlice& row : v->rows) dst = Append(dst, row);
}

void* ms_scan_open(rocksdb_t* db, rocksdb_column_family_handle_t* cf, const void* snapshot,
                   const char* from, size_t from_len, const char* to, size_t to_len) {
  ReadOptions o = At(snapshot);
  o.fill_cache = false;  // the full scan at startup would flood the cache
  return new Scan(db->rep, cf->rep, o, Slice(from, from_len), to, to_len);
}

size_t ms_scan_next(void* s, char* buf, size_t cap, size_t max_rows, size_t* need, char** err) {
  rocksdb::Iterator* it = static_cast<Scan*>(s)->Next();
  size_t rows = 0;
  *need = 0;
  for (; it->Valid(); it->Next(), rows++) {
    const Slice key = it->key(), value = it->value();
    const uint32_t lens[2] = {static_cast<uint32_t>(key.size()), static_cast<uint32_t>(value.size())};
    const size_t size = sizeof(lens) + key.size() + value.size();
    if (rows == max_rows || size > cap) {
      *need = size;
      return rows;
    }
    memcpy(buf, lens, sizeof(lens));
    buf = Append(Append(buf + sizeof(lens), key), value);
    cap -= size;
  }
  SetError(it->status(), err);
  return rows;
}

void ms_scan_close(void* s) { delete static_cast<Scan*>(s); }

void* ms_load_open(rocksdb_t* db, rocksdb_column_family_handle_t* cf, size_t part) {
  return new Load(db->rep, cf->rep, part);
}

void ms_load_rows(void* l, const char* rows, size_t len, char** err) {
  Load* load = static_cast<Load*>(l);
  Slice key;
  for (const char* end = rows + len; rows < end;) {
    uint32_t lens[2];
    memcpy(lens, rows, sizeof(lens));
    key = Slice(rows + sizeof(lens), lens[0]);
    const Slice value(key.data() + key.size(), lens[1]);
    if (load->files.empty()) load->first = key.ToString();
    const Status s = load->Add(key, value);
    if (!s.ok()) return SetError(s, err);
    rows = value.data() + value.size();
  }
  load->last.assign(key.data(), key.size());
}

void ms_load_end(void* l, char** err) {
  Load* load = static_cast<Load*>(l);
  Status s = load->Finish();
  if (s.ok()) s = load->Finished();
  SetError(s, err);
}

void ms_load_add(void** loads, size_t n, char** err) {
  std::vector<std::string> files;
  const Load* previous = nullptr;
  for (size_t i = 0; i < n; i++) {
    const Load* load = static_cast<Load*>(loads[i]);
    if (load->files.empty()) continue;
    if (previous != nullptr && previous->last >= load->first) {
      return SetError(Status::InvalidArgument("the parts do not ascend"), err);
    }
    files.insert(files.end(), load->files.begin(), load->files.end());
    previous = load;
  }
  if (files.empty()) return;
  rocksdb::IngestExternalFileOptions o;
  o.move_files = true;
  o.write_global_seqno = false;  // an empty column family needs none, and the files stay unmodified
  SetError(previous->db->IngestExternalFile(previous->cf, files, o), err);
}

void ms_load_close(void* l) { delete static_cast<Load*>(l); }
