using System.Diagnostics;
using System.IO.Hashing;
using System.Text;
using Cairn.Store.Devices;

namespace Cairn.Store.Tests.Faults;

/// <summary>
/// An in-memory disk that records every operation, so that a power loss can later be simulated at any point. It can
/// also fail, fill up or slow down on demand.
/// </summary>
internal sealed class FaultStorage : IBlockStorage
{
    private readonly Dictionary<string, FaultInode> _names = [];
    private readonly object _lock = new();
    private readonly List<DiskEvent> _events;
    private int _freeBytesQueries;

    public FaultStorage(List<DiskEvent>? events = null) => _events = events ?? [];

    /// <summary>The value reported to the store. In the recorded history, a sync still covers only one file.</summary>
    public bool HasSharedSync { get; init; }

    /// <summary>The value of <see cref="IBlockFile.HasFirstWritePenalty"/> for its files.</summary>
    public bool NotesFirstWrites { get; init; } = true;

    /// <summary>The free space of the simulated file system.</summary>
    public long FreeBytes
    {
        get
        {
            Interlocked.Increment(ref _freeBytesQueries);
            return field;
        }
        set;
    } = long.MaxValue;

    /// <summary>An idle store queries free space once per maintenance round.</summary>
    public int FreeBytesQueries => Volatile.Read(ref _freeBytesQueries);

    /// <summary>
    /// Creates the disk as it is after the process was killed at a point in a history: all writes are present, but
    /// unsynced ones can still be lost in a power loss. The new disk's history starts with that of the old one.
    /// </summary>
    public static FaultStorage CreateAfterKill(IReadOnlyList<DiskEvent> events, int at)
    {
        var storage = new FaultStorage();
        var inodes = new Dictionary<FaultInode, FaultInode>();
        FaultInode GetCopy(FaultInode inode)
        {
            if (!inodes.TryGetValue(inode, out FaultInode? copy))
            {
                copy = new FaultInode();
                inodes[inode] = copy;
            }

            return copy;
        }

        foreach (DiskEvent diskEvent in events.Take(at))
        {
            DiskEvent mapped = diskEvent switch
            {
                WriteEvent write => write with { Inode = GetCopy(write.Inode) },
                SyncEvent sync => sync with { Inode = GetCopy(sync.Inode) },
                NameEvent { Inode: { } inode } created => created with { Inode = GetCopy(inode) },
                RenameEvent renamed => renamed with { Inode = GetCopy(renamed.Inode) },
                _ => diskEvent,
            };
            storage.Record(mapped);
        }

        return storage;
    }

    /// <summary>
    /// Creates an independent point-in-time copy of the disk without its history. This is safe while a store is
    /// writing.
    /// </summary>
    public FaultStorage Copy()
    {
        var copy = new FaultStorage { HasSharedSync = HasSharedSync };
        lock (_lock)
        {
            foreach ((string name, FaultInode inode) in _names)
            {
                copy.Put(name, inode.Copy());
            }
        }

        return copy;
    }

    /// <summary>Computes a hash that is equal for disks with equal content.</summary>
    public UInt128 ComputeDigest()
    {
        UInt128 digest = 0;
        foreach ((string name, FaultInode inode) in Names)
        {
            digest ^= XxHash128.HashToUInt128(Encoding.UTF8.GetBytes($"{name} {inode.Length} {inode.ContentHash}"));
        }

        return digest;
    }

    /// <summary>
    /// A hook called before each operation with its kind and file name. It throws to make the operation fail.
    /// </summary>
    public Action<DiskCall, string>? Fault { get; set; }

    /// <summary>Whether data read from the page cache differs from the data on disk.</summary>
    public bool IsPageCacheCorrupt { get; set; }

    /// <summary>
    /// Whether syncs are recorded. If false, they succeed without effect, as on a disk that ignores flushes.
    /// </summary>
    public bool HonorsSyncs { get; set; } = true;

    /// <summary>The current files.</summary>
    public IReadOnlyDictionary<string, FaultInode> Names
    {
        get
        {
            lock (_lock)
            {
                return new Dictionary<string, FaultInode>(_names);
            }
        }
    }

    /// <summary>The number of events recorded so far.</summary>
    public int EventCount
    {
        get
        {
            lock (_lock)
            {
                return _events.Count;
            }
        }
    }

    /// <summary>The entire history. No store may be using the disk.</summary>
    public IReadOnlyList<DiskEvent> Events => _events;

    /// <summary>Returns the events after the given number. This is safe while more are being recorded.</summary>
    public IReadOnlyList<DiskEvent> GetEventsAfter(int count)
    {
        lock (_lock)
        {
            return _events[count..];
        }
    }

    public void Put(string name, FaultInode inode) => _names[name] = inode;

    /// <summary>
    /// Applies an event and records it atomically, so the history has the order in which changes were made.
    /// </summary>
    public void Record(DiskEvent diskEvent)
    {
        lock (_lock)
        {
            if (diskEvent is WriteEvent write)
            {
                write.Apply();
            }

            PowerLossSimulator.ApplyNameChange(_names, diskEvent);
            _events.Add(diskEvent);
            Monitor.PulseAll(_lock);
        }
    }

    /// <summary>Waits until the given number of additional events has been recorded, or the timeout expires.</summary>
    public void WaitForEvents(int count, TimeSpan timeout)
    {
        long started = Stopwatch.GetTimestamp();
        lock (_lock)
        {
            int until = _events.Count + count;
            while (_events.Count < until)
            {
                TimeSpan left = timeout - Stopwatch.GetElapsedTime(started);
                if (left <= TimeSpan.Zero)
                {
                    return;
                }

                Monitor.Wait(_lock, left);
            }
        }
    }

    public bool Exists(string name)
    {
        lock (_lock)
        {
            return _names.ContainsKey(name);
        }
    }

    public IBlockFile Open(string name, bool create)
    {
        Fault?.Invoke(DiskCall.Open, name);
        lock (_lock)
        {
            if (!_names.TryGetValue(name, out FaultInode? inode))
            {
                if (!create)
                {
                    throw new FileNotFoundException(name);
                }

                inode = new FaultInode();
                Record(new NameEvent(name, inode));
            }

            return new FaultFile(this, name, inode);
        }
    }

    public void Delete(string name)
    {
        Fault?.Invoke(DiskCall.Delete, name);
        lock (_lock)
        {
            if (_names.ContainsKey(name))
            {
                Record(new NameEvent(name, null));
            }
        }
    }

    public void Rename(string from, string to)
    {
        Fault?.Invoke(DiskCall.Rename, from);
        lock (_lock)
        {
            FaultInode inode = _names.GetValueOrDefault(from) ?? throw new FileNotFoundException(from);
            Record(new RenameEvent(from, to, inode));
        }
    }

    public IReadOnlyList<string> List(string directory)
    {
        lock (_lock)
        {
            string prefix = directory.Length == 0 ? "" : directory + "/";
            return
            [
                .. _names
                    .Keys.Where(n => n.StartsWith(prefix, StringComparison.Ordinal))
                    .Select(n => n[prefix.Length..])
                    .Where(static n => !n.Contains('/', StringComparison.Ordinal))
                    .Order(StringComparer.Ordinal),
            ];
        }
    }

    public void SyncDirectory(string directory)
    {
        Fault?.Invoke(DiskCall.SyncDirectory, directory);
        if (HonorsSyncs)
        {
            Record(new DirectorySyncEvent());
        }
    }

    public void Dispose() { }
}

/// <summary>The kind of operation that is passed to <see cref="FaultStorage.Fault"/>.</summary>
internal enum DiskCall
{
    Open,
    Read,
    Write,
    Sync,
    Allocate,
    Delete,
    Rename,
    SyncDirectory,
}
