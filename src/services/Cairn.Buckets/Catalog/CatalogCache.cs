using System.Collections.Concurrent;

namespace Cairn.Buckets.Catalog;

/// <summary>
/// The entries of the catalog that have been read, including those that do not exist. All are at least as new as one
/// position in the <see cref="CatalogLog"/>. A lookup takes no lock.
/// </summary>
/// <remarks>
/// The cache is limited in bytes. Each entry is charged to the share of its user, and the largest share is evicted
/// first, so nobody can displace those who use less. Within a share, an entry that has been used gets a second chance.
/// </remarks>
internal sealed class CatalogCache(string position, long maxBytes = CatalogCache.DefaultMaxBytes)
{
    private const long DefaultMaxBytes = 32 << 20;

    /// <summary>Anyone can cause misses, so they get only one part in this many.</summary>
    private const int MissesDivisor = 16;

    /// <summary>Text doubles in memory, and the gateway attaches the parsed documents to a cached record.</summary>
    private const int MemoryPerStoredByte = 8;

    private const int EntryOverhead = 512;

    /// <summary>The share of the entries that do not exist. No user has this name.</summary>
    private const string Misses = "/";

    private readonly ConcurrentDictionary<string, Entry> _entries = new();
    private readonly Lock _gate = new();
    private readonly Dictionary<string, Share> _shares = [];
    private readonly SortedSet<Share> _sharesBySize = new(Comparer<Share>.Create(Share.CompareSizes));
    private string _position = position;

    /// <summary>The estimated memory of all entries.</summary>
    public long Bytes { get; private set; }

    /// <param name="record">Null if the entry is known not to exist.</param>
    public bool TryGet(string name, out IMessage? record)
    {
        _entries.TryGetValue(name, out Entry? entry);
        record = entry?.Record;
        if (entry is { WasUsed: false })
        {
            entry.WasUsed = true;
        }

        return entry is not null;
    }

    /// <summary>Caches an entry, unless it may predate a change that the cache has already applied.</summary>
    /// <param name="record">Null if the entry does not exist.</param>
    /// <param name="readAt">The position of the read that has returned it.</param>
    public void Add(string name, IMessage? record, string readAt)
    {
        long storedBytes = name.Length + (record?.CalculateSize() ?? 0);
        long bytes = EntryOverhead + (storedBytes * MemoryPerStoredByte);
        lock (_gate)
        {
            if (!CatalogLog.IsAtLeast(readAt, _position) || _entries.ContainsKey(name))
            {
                return;
            }

            Share share = GetShare(GetShareName(name, record));
            Entry entry = new(name, record, bytes, share);
            share.Queue.AddLast(entry.Node);
            _entries[name] = entry;
            Charge(share, bytes);

            while (record is null && share.Bytes > maxBytes / MissesDivisor)
            {
                EvictFrom(share);
            }

            while (Bytes > maxBytes)
            {
                EvictFrom(_sharesBySize.Max!);
            }
        }
    }

    /// <summary>Removes the entries that have changed since the cache's position, and advances that position.</summary>
    public void Apply(IEnumerable<LoggedChange> changes)
    {
        lock (_gate)
        {
            foreach (LoggedChange change in changes)
            {
                _position = change.Position;
                foreach (string name in change.Names)
                {
                    Remove(name);
                }
            }
        }
    }

    /// <summary>Returns the user to whom a record belongs. The records of any other kind form one share.</summary>
    private static string GetShareName(string name, IMessage? record) =>
        record switch
        {
            null => Misses,
            BucketRecord bucket => bucket.Owner,
            AccessKeyRecord key => key.User,
            UserRecord user => user.Name,
            _ => name[..(name.IndexOf('/', StringComparison.Ordinal) + 1)],
        };

    private Share GetShare(string name) => _shares.GetValueOrDefault(name) ?? new Share(name);

    /// <summary>Changes the size of a share. Only shares that have entries are kept.</summary>
    private void Charge(Share share, long bytes)
    {
        // The set is sorted by size, so a share must be outside of it while its size changes.
        _sharesBySize.Remove(share);
        _shares.Remove(share.Name);

        share.Bytes += bytes;
        Bytes += bytes;
        if (share.Queue.Count > 0)
        {
            _sharesBySize.Add(share);
            _shares.Add(share.Name, share);
        }
    }

    private void EvictFrom(Share share)
    {
        // Lookups keep marking entries, so the search is limited to one round.
        for (int remaining = share.Queue.Count; remaining > 0 && share.Oldest.WasUsed; remaining--)
        {
            Entry used = share.Oldest;
            used.WasUsed = false;
            share.Queue.RemoveFirst();
            share.Queue.AddLast(used.Node);
        }

        Remove(share.Oldest.Name);
    }

    private void Remove(string name)
    {
        if (_entries.TryRemove(name, out Entry? entry))
        {
            entry.Share.Queue.Remove(entry.Node);
            Charge(entry.Share, -entry.Bytes);
        }
    }

    private sealed class Entry
    {
        public Entry(string name, IMessage? record, long bytes, Share share)
        {
            Name = name;
            Record = record;
            Bytes = bytes;
            Share = share;
            Node = new LinkedListNode<Entry>(this);
        }

        public string Name { get; }

        public IMessage? Record { get; }

        public long Bytes { get; }

        public Share Share { get; }

        public LinkedListNode<Entry> Node { get; }

        /// <summary>Whether a lookup has found the entry since it was last considered for eviction.</summary>
        public bool WasUsed { get; set; }
    }

    private sealed class Share(string name)
    {
        public string Name => name;

        public long Bytes { get; set; }

        /// <summary>The entries, in the order in which they are considered for eviction.</summary>
        public LinkedList<Entry> Queue { get; } = [];

        public Entry Oldest => Queue.First!.Value;

        public static int CompareSizes(Share a, Share b) =>
            a.Bytes == b.Bytes ? string.CompareOrdinal(a.Name, b.Name) : a.Bytes.CompareTo(b.Bytes);
    }
}
