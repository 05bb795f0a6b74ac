using System.Buffers;
using System.Diagnostics.CodeAnalysis;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Log;

/// <summary>
/// The most recent changes of a PG, in order, and the requests that made them. A replica whose log overlaps the
/// authoritative log catches up by log-based recovery. The log also detects resent requests, for some time even after
/// their entries are trimmed. After that, <see cref="Floors"/> cover them.
/// </summary>
/// <remarks>
/// Versions may have gaps, because after a split each child keeps only its own objects' entries. Entry objects are
/// created on demand, so a write leaves none on the heap.
/// </remarks>
internal sealed class PgLog
{
    /// <summary>
    /// All floors are stored whenever dups are dropped. A batch of dups is therefore large enough that each dup pays
    /// for at most this many floors.
    /// </summary>
    private const int FloorsPerDroppedDup = 4;

    /// <summary>First the dups, then the entries.</summary>
    private readonly LogSlotQueue _slots = new();

    /// <summary>The version after which the log contains every entry.</summary>
    public Eversion Tail { get; private set; }

    public Eversion Head { get; private set; }

    public int Count => _slots.Count - DupCount;

    /// <summary>The approximate memory use.</summary>
    public long Bytes => _slots.Bytes;

    /// <summary>The number of requests that are still tracked although their entries were trimmed.</summary>
    public int DupCount { get; private set; }

    /// <summary>The summary of the requests that are no longer tracked.</summary>
    public RequestFloors Floors { get; } = new();

    public LogEntry this[int index] => _slots.ReadEntry(DupCount + index);

    public static PgLog From(LogSegment segment)
    {
        var log = new PgLog { Tail = segment.Tail, Head = segment.Head };
        log.ReplaceContents([.. segment.Dups.Where(log.IsAtOrBeforeTail)], segment.Entries);
        log.Floors.Merge(segment.Dropped);
        return log;
    }

    public void Append(LogEntry entry)
    {
        Invariant.Require(entry.Version > Head, "a new log entry must be newer than the head");
        Invariant.Require(entry.Object.Snapshot == ObjectId.Head, "a log entry must refer to an object's head");
        _slots.Add(entry);
        Head = entry.Version;
    }

    /// <summary>
    /// Advances the head without adding an entry. This is needed when a split has moved the newest entries to another
    /// PG.
    /// </summary>
    public void SetHead(Eversion head)
    {
        Invariant.Require(
            Count == 0 || head >= GetVersionAt(Count - 1),
            "the log head must not be older than the last log entry"
        );
        Head = head;
    }

    public Eversion GetVersionAt(int index) => _slots[DupCount + index].Version;

    /// <summary>Returns the version of an entry, or that of the entry into which it was merged.</summary>
    public Eversion GetEndOfGroupAt(int index)
    {
        while (IsMergedAt(index))
        {
            index++;
        }

        return GetVersionAt(index);
    }

    public bool IsMergedAt(int index) => _slots[DupCount + index].Kind == LogEntryKind.Merged;

    /// <summary>Lists the dups, oldest first.</summary>
    public List<DupEntry> ListDups()
    {
        var dups = new List<DupEntry>(DupCount);
        for (int i = 0; i < DupCount; i++)
        {
            dups.Add(_slots.ReadDup(i));
        }

        return dups;
    }

    /// <summary>Looks up the result of a request, if the log still tracks it.</summary>
    public bool TryFindRequest(RequestId request, out DupEntry done) => _slots.TryFind(request, out done);

    /// <summary>Returns the last index whose version is at most the given one, or -1 if all are newer.</summary>
    public int IndexAtOrBefore(Eversion version)
    {
        int low = 0;
        int high = Count;
        while (low < high)
        {
            int middle = (low + high) / 2;
            if (GetVersionAt(middle) <= version)
            {
                low = middle + 1;
            }
            else
            {
                high = middle;
            }
        }

        return low - 1;
    }

    public bool Contains(Eversion version)
    {
        int index = IndexAtOrBefore(version);
        return index >= 0 && GetVersionAt(index) == version;
    }

    /// <summary>Whether an administrator has marked an object lost after a version, as far as the log shows.</summary>
    public bool WasMarkedLostAfter(ObjectId id, Eversion version)
    {
        for (int index = IndexAtOrBefore(version) + 1; index < Count; index++)
        {
            bool isLoss = _slots[DupCount + index].Kind is LogEntryKind.LostDelete or LogEntryKind.LostRevert;
            if (isLoss && this[index].Object.Equals(id))
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Finds the newest entry that changed an object, by scanning the log backward.</summary>
    public bool TryFindLatestChange(ObjectId id, [NotNullWhen(true)] out LogEntry? entry)
    {
        var encoded = new ArrayBufferWriter<byte>(initialCapacity: 128);
        PgCodec.Write(new ByteWriter(encoded), id);
        for (int i = _slots.Count - 1; i >= DupCount; i--)
        {
            if (LogEntry.IsChange(_slots[i].Kind) && _slots.IsForObject(i, encoded.WrittenSpan))
            {
                entry = _slots.ReadEntry(i);
                return true;
            }
        }

        entry = null;
        return false;
    }

    /// <summary>
    /// Returns the parts of an object that changed between two versions, or everything if the log does not contain all
    /// changes in between.
    /// </summary>
    public ObjectChanges GetChangesBetween(ObjectId id, Eversion older, Eversion newer)
    {
        bool hasOlderCopy = older != Eversion.Zero;
        if (!hasOlderCopy)
        {
            return ObjectChanges.All;
        }

        // Each entry names the object's prior version, which leads from the newer version back to the older one.
        var union = new ObjectChangesBuilder();
        Eversion version = newer;
        while (version != older)
        {
            if (version < older)
            {
                // The chain has passed the older version, so the newer one does not descend from it.
                return ObjectChanges.All;
            }

            LogEntry? entry = FindEntry(version);
            if (entry is null || !IsPartialChangeOf(entry, id))
            {
                return ObjectChanges.All;
            }

            union.Add(entry.Changes);
            version = entry.PriorVersion;
        }

        return union.Build();
    }

    private LogEntry? FindEntry(Eversion version)
    {
        int index = IndexAtOrBefore(version);
        bool isFound = index >= 0 && GetVersionAt(index) == version;
        return isFound ? this[index] : null;
    }

    /// <summary>Whether the entry modified known parts of an earlier version of this object.</summary>
    private static bool IsPartialChangeOf(LogEntry entry, ObjectId id)
    {
        if (entry.Kind != LogEntryKind.Modify || entry.Changes.IsAll)
        {
            return false;
        }

        bool isRecreated = entry.PriorVersion == Eversion.Zero || entry.PriorVersion >= entry.Version;
        return !isRecreated && entry.Object.Equals(id);
    }

    /// <summary>Returns the entries after a version, oldest first.</summary>
    public List<LogEntry> GetEntriesAfter(Eversion version) => GetEntriesFrom(IndexAtOrBefore(version) + 1);

    /// <summary>
    /// Returns the segment that a peer at version <paramref name="since"/> needs. Its tail is the newest local version
    /// that is not after that one.
    /// </summary>
    public LogSegment GetSegmentAfter(Eversion since)
    {
        int index = IndexAtOrBefore(since);
        Eversion tail = index >= 0 ? GetVersionAt(index) : Tail;
        List<LogEntry> entries = GetEntriesFrom(index + 1);
        return new LogSegment(tail, Head, entries, ListDups()) { Dropped = Floors.ToSnapshot() };
    }

    /// <summary>Removes the entries after a version.</summary>
    /// <returns>The removed entries, oldest first.</returns>
    public List<LogEntry> RewindTo(Eversion version)
    {
        List<LogEntry> rewound = GetEntriesAfter(version);
        for (int i = 0; i < rewound.Count; i++)
        {
            _slots.RemoveLast();
        }

        if (version < Head)
        {
            Head = version;
        }

        Invariant.Require(
            Count == 0 || !IsMergedAt(Count - 1),
            $"a log must not be rewound to the merged write {version}"
        );
        return rewound;
    }

    /// <summary>Adds the older entries of a log that reaches further back.</summary>
    /// <returns>The added entries.</returns>
    public List<LogEntry> ExtendTail(LogSegment segment)
    {
        if (segment.Tail >= Tail)
        {
            return [];
        }

        List<LogEntry> older = segment.Entries.TakeWhile(e => e.Version <= Tail).ToList();
        Tail = segment.Tail;

        // The dups after the new tail are replaced by their entries.
        List<DupEntry> dups = ListDups().Where(IsAtOrBeforeTail).ToList();
        List<LogEntry> entries = [.. older, .. GetEntriesFrom(0)];
        ReplaceContents(dups, entries);
        return older;
    }

    /// <summary>Adds the dups of another log whose requests this log does not track.</summary>
    /// <returns>The dups that were new to this log.</returns>
    public List<DupEntry> MergeDups(IReadOnlyList<DupEntry> dups)
    {
        // Skip dups without a request id: no client can resend those.
        List<DupEntry> added = dups.Where(IsAtOrBeforeTail)
            .Where(d => d.Request != default && !_slots.TryFind(d.Request, out _))
            .ToList();
        _slots.DropIndex();
        if (added.Count > 0)
        {
            List<DupEntry> allDups = ListDups().Concat(added).OrderBy(static d => d.Version).ToList();
            ReplaceContents(allDups, GetEntriesFrom(0));
        }

        return added;
    }

    /// <summary>
    /// Whether a dup belongs in this log. After the tail, the log has an entry for every request of its PG, so a dup
    /// there is redundant or belongs to the other side of a split. It would also break the order by version, in which
    /// the store removes records, and the store would then remove records that no floor covers yet.
    /// </summary>
    private bool IsAtOrBeforeTail(DupEntry dup) => dup.Version <= Tail;

    /// <summary>Turns the entries up to and including a version into dups, and the oldest dups into floors.</summary>
    /// <param name="epoch">The PG's map epoch.</param>
    /// <returns>The newest version whose dup was dropped, or null.</returns>
    public Eversion? TrimTo(Eversion version, PgOptions options, Epoch epoch)
    {
        if (version <= Tail)
        {
            return null;
        }

        Invariant.Require(version <= Head, "the log must not be trimmed beyond its head");
        int trimmedCount = IndexAtOrBefore(version) + 1;
        for (int i = 0; i < trimmedCount; i++)
        {
            // The oldest entry's slot directly follows the dups, and becomes the newest dup.
            _slots.OnTrimmed(DupCount);
            DupCount++;
        }

        Tail = version;
        return DropExcessDups(options, epoch);
    }

    /// <summary>
    /// Drops the oldest dups (records of trimmed log entries, kept to detect resent requests) if there are too many.
    /// Each client keeps a floor, its highest dropped sequence number, which is stamped with <c>epoch</c>.
    /// </summary>
    /// <returns>The newest version whose dup was dropped, or null.</returns>
    private Eversion? DropExcessDups(PgOptions options, Epoch epoch)
    {
        // _slots holds the dups first and then the full log entries. Both count toward the limit, but only dups are
        // dropped.
        int excess = _slots.Count - options.DupsTracked;
        if (excess <= 0)
        {
            return null;
        }

        // Every batch causes all floors to be stored again, so the batch grows with their number to spread that cost.
        int minBatchSize = Floors.Count / FloorsPerDroppedDup;
        int batchSize = Math.Max(excess, minBatchSize);
        int dropCount = Math.Min(batchSize, DupCount);
        Eversion? newestDropped = null;
        for (int i = 0; i < dropCount; i++)
        {
            DupEntry oldest = _slots[0].ToDup();
            Floors.Add(oldest, epoch);
            newestDropped = oldest.Version;
            _slots.RemoveFirst();
            DupCount--;
        }

        Floors.EvictTo(options.ClientsTracked);
        return newestDropped;
    }

    /// <summary>
    /// When the PG splits, moves a child PG's entries into a new log. Both logs keep all dups (the records that detect
    /// resent requests) and all floors, because neither identifies an object.
    /// </summary>
    public PgLog SplitOut(Func<ObjectId, bool> belongsToChild)
    {
        var child = new PgLog { Tail = Tail, Head = Head };

        // A floor is a client's highest request number that the log has dropped. Without the floors, the child could
        // mistake an old, resent request for a new one and execute it twice.
        child.Floors.Merge(Floors.ToSnapshot());

        List<LogEntry> childEntries = [];
        List<LogEntry> parentEntries = [];
        foreach (LogEntry entry in GetEntriesFrom(0))
        {
            if (belongsToChild(entry.Object))
            {
                childEntries.Add(entry);
            }
            else
            {
                parentEntries.Add(entry);
            }
        }

        List<DupEntry> dups = ListDups();
        child.ReplaceContents(dups, childEntries);
        ReplaceContents(dups, parentEntries);
        return child;
    }

    /// <summary>Checks that the entries are in order between the tail and the head. Only tests call this.</summary>
    public void CheckInvariants(PgId pg)
    {
        Eversion previous = Tail;
        for (int i = 0; i < Count; i++)
        {
            Eversion version = GetVersionAt(i);
            Invariant.Require(version > previous, $"log entry {version} of pg {pg} must be newer than {previous}");
            previous = version;
        }

        Invariant.Require(previous <= Head, $"the log of pg {pg} must end at its head {Head}, not at {previous}");
    }

    private List<LogEntry> GetEntriesFrom(int index)
    {
        var entries = new List<LogEntry>(Count - index);
        for (int i = index; i < Count; i++)
        {
            entries.Add(this[i]);
        }

        return entries;
    }

    private void ReplaceContents(IReadOnlyList<DupEntry> dups, IReadOnlyList<LogEntry> entries)
    {
        _slots.Clear();
        foreach (DupEntry dup in dups)
        {
            _slots.Add(dup);
        }

        DupCount = dups.Count;
        foreach (LogEntry entry in entries)
        {
            Invariant.Require(Count == 0 || entry.Version > GetVersionAt(Count - 1), "log entries must be in order");
            _slots.Add(entry);
        }
    }
}
