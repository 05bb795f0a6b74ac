using System.Diagnostics;
using System.IO.Hashing;
using System.Text;
using Cairn.Store.Devices;

namespace Cairn.Store.Tests.Faults;

/// <summary>
/// A disk in memory that writes down all that happens to it, so that a power cut can be put at any place afterwards, and that fails,
/// runs full or slows down on demand.
/// </summary>
internal sealed class FaultStorage : IBlockStorage
{
    private readonly Dictionary<string, FaultInode> _names = [];
    private readonly object _lock = new();
    private readonly List<DiskEvent> _events;
    private int _freeBytesQueries;

    public FaultStorage(List<DiskEvent>? events = null) => _events = events ?? [];

    /// <summary>What it says of itself: in a history, a sync is of one file all the same.</summary>
    public bool SyncsAsOne { get; init; }

    /// <summary>As <see cref="IBlockFile.NotesFirstWrites"/> of its files.</summary>
    public bool NotesFirstWrites { get; init; } = true;

    /// <summary>Of the file system below.</summary>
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
    /// The machine after its process was killed at some place in a history: all that was written is there, but what was not synced can
    /// still be lost with power. The new disk's history begins with that of the old.
    /// </summary>
    public static FaultStorage AfterKill(IReadOnlyList<DiskEvent> events, int at)
    {
        var storage = new FaultStorage();
        var inodes = new Dictionary<FaultInode, FaultInode>();
        FaultInode Twin(FaultInode inode) => inodes.TryGetValue(inode, out FaultInode? twin) ? twin : inodes[inode] = new FaultInode();
        foreach (DiskEvent happened in events.Take(at))
        {
            DiskEvent twin = happened switch
            {
                WriteEvent write => write with { Inode = Twin(write.Inode) },
                SyncEvent sync => sync with { Inode = Twin(sync.Inode) },
                NameEvent { Inode: { } inode } created => created with { Inode = Twin(inode) },
                RenameEvent renamed => renamed with { Inode = Twin(renamed.Inode) },
                _ => happened,
            };
            storage.Record(twin);
        }

        return storage;
    }

    /// <summary>
    /// A disk of its own with the content that this one has at one moment, also while a store writes to it, and no history.
    /// </summary>
    public FaultStorage Copy()
    {
        var copy = new FaultStorage { SyncsAsOne = SyncsAsOne };
        lock (_lock)
        {
            foreach ((string name, FaultInode inode) in _names)
            {
                copy.Put(name, inode.Copy());
            }
        }

        return copy;
    }

    /// <summary>Equal for disks of equal content.</summary>
    public UInt128 Digest()
    {
        UInt128 digest = 0;
        foreach ((string name, FaultInode inode) in Names)
        {
            digest ^= XxHash128.HashToUInt128(Encoding.UTF8.GetBytes($"{name} {inode.Length} {inode.Digest}"));
        }

        return digest;
    }

    /// <summary>Called before each call, with its kind and file; throws to make it fail.</summary>
    public Action<DiskCall, string>? Fault { get; set; }

    /// <summary>What comes from the kernel's page cache is not what the disk has.</summary>
    public bool IsPageCacheWrong { get; set; }

    /// <summary>False: syncs are answered without being written down, as a disk that lies does.</summary>
    public bool Honest { get; set; } = true;

    /// <summary>The files there are now.</summary>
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

    /// <summary>How much has happened so far.</summary>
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

    /// <summary>The whole history, of a disk that no store uses any more.</summary>
    public IReadOnlyList<DiskEvent> Events => _events;

    /// <summary>What has happened after the first so many events, also while more does.</summary>
    public IReadOnlyList<DiskEvent> EventsAfter(int count)
    {
        lock (_lock)
        {
            return _events[count..];
        }
    }

    public void Put(string name, FaultInode inode) => _names[name] = inode;

    /// <summary>Makes the change, if it is one, and writes it down: a history has them in the order in which they were made.</summary>
    public void Record(DiskEvent happened)
    {
        lock (_lock)
        {
            (happened as WriteEvent)?.Apply();
            PowerCut.Change(_names, happened);
            _events.Add(happened);
            Monitor.PulseAll(_lock);
        }
    }

    /// <summary>Returns when so much more has been recorded, or after a while.</summary>
    public void AwaitEvents(int count, TimeSpan longest)
    {
        long started = Stopwatch.GetTimestamp();
        lock (_lock)
        {
            int until = _events.Count + count;
            while (_events.Count < until && longest - Stopwatch.GetElapsedTime(started) is { Ticks: > 0 } left)
            {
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

                Record(new NameEvent(name, inode = new FaultInode()));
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
            Record(new RenameEvent(from, to, _names.GetValueOrDefault(from) ?? throw new FileNotFoundException(from)));
        }
    }

    public IReadOnlyList<string> List(string directory)
    {
        lock (_lock)
        {
            string prefix = directory.Length == 0 ? "" : directory + "/";
            return [.. _names.Keys.Where(n => n.StartsWith(prefix, StringComparison.Ordinal)).Select(n => n[prefix.Length..])
                .Where(static n => !n.Contains('/', StringComparison.Ordinal)).Order(StringComparer.Ordinal)];
        }
    }

    public void SyncDirectory(string directory)
    {
        Fault?.Invoke(DiskCall.SyncDirectory, directory);
        if (Honest)
        {
            Record(new DirectorySyncEvent());
        }
    }

    public void Dispose()
    {
    }
}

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
