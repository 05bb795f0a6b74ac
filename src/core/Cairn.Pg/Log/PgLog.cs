using System.Buffers;
using System.Diagnostics.CodeAnalysis;
using Cairn.Common;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Log;

/// <summary>
/// The newest changes of a PG, in order, and the requests that made them. Two copies whose logs overlap catch up by the log; a resent
/// request is recognised by it, for a while even after its entry was trimmed.
/// </summary>
/// <remarks>
/// Versions may have gaps, because after a split each child keeps only its own objects' entries. Entry objects are created on demand, so a
/// write leaves none on the heap.
/// </remarks>
internal sealed class PgLog
{
    /// <summary>First the dups, then the entries.</summary>
    private readonly LogSlots _slots = new();

    private RequestTimes _times = new();

    /// <summary>The log has every entry after this version.</summary>
    public Eversion Tail { get; private set; }

    public Eversion Head { get; private set; }

    public int Count => _slots.Count - DupCount;

    /// <summary>The approximate memory use.</summary>
    public long Bytes => _slots.Bytes;

    /// <summary>The number of requests that are still remembered although their entries were trimmed.</summary>
    public int DupCount { get; private set; }

    /// <summary>The current time, set with each input of the PG. Whatever enters the log was carried out by this time.</summary>
    public PgTime Now
    {
        get => _times.Now;
        set => _times.Now = value;
    }

    /// <inheritdoc cref="LogSegment.ForgottenUnixMs"/>
    public long ForgottenUnixMs => _times.ForgottenUnixMs;

    /// <summary>How long ago the log's requests were carried out, including those that it has forgotten.</summary>
    public IReadOnlyList<RequestAge> Ages => _times.List();

    public LogEntry this[int index] => _slots.ReadEntry(DupCount + index);

    public static PgLog From(LogSegment segment, PgTime now = default)
    {
        var log = new PgLog { Now = now };
        log.Reset(segment);
        return log;
    }

    private void Reset(LogSegment segment)
    {
        Refill(segment.Dups, segment.Entries);
        Tail = segment.Tail;
        Head = segment.Head;
        _times.Note(Head.Version);
        LearnTimes(segment);
    }

    /// <summary>Whether a request that was first sent this long ago must still be in the log if it was ever carried out.</summary>
    public bool RemembersAllSince(long ageMs) => _times.AreAllRememberedSince(ageMs);

    /// <summary>Takes over the request ages from another copy's log, after this log was made equal to it.</summary>
    public void LearnTimes(LogSegment authority) => _times.Learn(authority);


    public void Append(LogEntry entry)
    {
        Invariant.Require(entry.Version > Head, "the log grows");
        Invariant.Require(entry.Object.Snapshot == ObjectId.Head, "an entry is about an object with all its snapshots");
        _slots.Add(entry);
        _times.Note(entry.Version.Version);
        Head = entry.Version;
    }

    /// <summary>Advances the head without adding an entry. That is needed when a split gave the newest entries to another PG.</summary>
    public void SetHead(Eversion head)
    {
        Invariant.Require(Count == 0 || head >= VersionAt(Count - 1), "the head is not before the last entry");
        _times.Note(head.Version);
        Head = head;
    }

    public Eversion VersionAt(int index) => _slots[DupCount + index].Version;

    /// <summary>Lists the dups, oldest first.</summary>
    public List<DupEntry> ListDups()
    {
        var dups = new List<DupEntry>(DupCount);
        for (int i = 0; i < DupCount; i++)
        {
            dups.Add(_slots[i].ToDup());
        }

        return dups;
    }

    /// <summary>Looks up the outcome of a request, if the log still remembers it.</summary>
    public bool TryFindRequest(RequestId request, out DupEntry done) => _slots.TryFind(request, out done);

    /// <summary>The last index whose version is at most the given one; -1 if all are newer.</summary>
    public int IndexAtOrBefore(Eversion version)
    {
        int low = 0, high = Count;
        while (low < high)
        {
            int middle = (low + high) / 2;
            if (VersionAt(middle) <= version)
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
        return index >= 0 && VersionAt(index) == version;
    }

    public bool TryFindLatestChange(ObjectId id, [NotNullWhen(true)] out LogEntry? entry)
    {
        var encoded = new ArrayBufferWriter<byte>(128);
        PgCodec.Write(new ByteWriter(encoded), id);
        for (int i = _slots.Count - 1; i >= DupCount; i--)
        {
            if (_slots[i].Kind != LogEntryKind.Noop && _slots.IsOf(i, encoded.WrittenSpan))
            {
                entry = _slots.ReadEntry(i);
                return true;
            }
        }

        entry = null;
        return false;
    }

    /// <summary>
    /// The parts of an object that changed between two versions. It is everything if the log does not have each change in between.
    /// </summary>
    public ObjectChanges ChangesBetween(ObjectId id, Eversion older, Eversion newer)
    {
        var union = new ChangeUnion();
        for (Eversion at = newer; at != older;)
        {
            int index = IndexAtOrBefore(at);
            if (at < older || index < 0 || VersionAt(index) != at)
            {
                return ObjectChanges.All;
            }

            LogEntry entry = this[index];
            bool isMadeAnew = entry.PriorVersion == Eversion.Zero || entry.PriorVersion >= at;
            if (entry.Kind != LogEntryKind.Modify || entry.Changes.IsAll || isMadeAnew || !entry.Object.Equals(id))
            {
                return ObjectChanges.All;
            }

            union.Add(entry.Changes);
            at = entry.PriorVersion;
        }

        return union.ToChanges();
    }

    /// <summary>
    /// Whether no client has changed an object from one version to another: it gets a new one, too, when older states of it are trimmed.
    /// </summary>
    public bool IsOnlyTrimmedBetween(ObjectId id, Eversion older, Eversion newer)
    {
        Eversion at = newer;
        while (at > older)
        {
            int index = IndexAtOrBefore(at);
            if (index < 0 || VersionAt(index) != at)
            {
                return false;
            }

            LogEntry entry = this[index];
            bool isTrim = entry.Kind == LogEntryKind.Modify && entry.Request == default && entry.Changes.IsNothing;
            if (!isTrim || !entry.Object.Equals(id) || entry.PriorVersion >= at)
            {
                return false;
            }

            at = entry.PriorVersion;
        }

        return at == older;
    }

    /// <summary>The entries after a version, oldest first.</summary>
    public List<LogEntry> EntriesAfter(Eversion version) => EntriesFrom(IndexAtOrBefore(version) + 1);

    /// <summary>
    /// The segment that a peer at <paramref name="since"/> lacks. Its tail is our newest version that is not after that one.
    /// </summary>
    public LogSegment After(Eversion since)
    {
        int index = IndexAtOrBefore(since);
        return new LogSegment(index >= 0 ? VersionAt(index) : Tail, Head, EntriesFrom(index + 1), ListDups())
        {
            ForgottenUnixMs = ForgottenUnixMs,
            Ages = Ages,
        };
    }

    /// <summary>Removes the entries after a version.</summary>
    /// <returns>The removed entries, oldest first.</returns>
    public List<LogEntry> RewindTo(Eversion version)
    {
        List<LogEntry> rewound = EntriesAfter(version);
        for (int i = rewound.Count; i > 0; i--)
        {
            _slots.RemoveLast();
        }

        Head = version < Head ? version : Head;
        _times.RewindTo(Head.Version);
        return rewound;
    }

    /// <summary>Takes over older entries of a log that reaches further back.</summary>
    /// <returns>The entries taken over.</returns>
    public List<LogEntry> ExtendTail(LogSegment segment)
    {
        if (segment.Tail >= Tail)
        {
            return [];
        }

        List<LogEntry> older = segment.Entries.TakeWhile(e => e.Version <= Tail).ToList();
        Tail = segment.Tail;
        Refill(ListDups().Where(d => d.Version <= Tail).ToList(), [.. older, .. EntriesFrom(0)]);
        return older;
    }

    /// <returns>The dups this log did not know.</returns>
    public List<DupEntry> MergeDups(IReadOnlyList<DupEntry> dups)
    {
        // Skip dups without a request id: no client can resend those.
        List<DupEntry> added = dups.Where(d => d.Request != default && !_slots.TryFind(d.Request, out _)).ToList();
        _slots.DropIndex();
        if (added.Count > 0)
        {
            Refill(ListDups().Concat(added).OrderBy(static d => d.Version).ToList(), EntriesFrom(0));
        }

        return added;
    }

    /// <summary>Turns the entries up to and including a version into dups.</summary>
    /// <param name="dupsTracked">How many requests to remember, counting both entries and dups.</param>
    /// <returns>The newest version forgotten altogether, or null.</returns>
    public Eversion? TrimTo(Eversion version, int dupsTracked)
    {
        if (version <= Tail)
        {
            return null;
        }

        Invariant.Require(version <= Head, "nothing is trimmed that was not written");
        for (int trimmed = IndexAtOrBefore(version) + 1; trimmed > 0; trimmed--)
        {
            _slots.OnTrimmed(DupCount++);
        }

        Tail = version;
        Eversion? forgotten = null;
        for (; DupCount > 0 && _slots.Count > dupsTracked; DupCount--)
        {
            forgotten = _slots[0].Version;
            _slots.RemoveFirst();
        }

        if (forgotten is { } newest)
        {
            _times.Forget(newest.Version);
        }

        return forgotten;
    }

    /// <summary>Moves a child's entries into a new log. Both logs keep all dups, because a dup does not name its object.</summary>
    public PgLog SplitOut(Func<ObjectId, bool> isChilds)
    {
        var child = new PgLog { Tail = Tail, Head = Head, _times = _times.Copy() };
        List<DupEntry> dups = ListDups();
        ILookup<bool, LogEntry> entries = EntriesFrom(0).ToLookup(e => isChilds(e.Object));
        child.Refill(dups, [.. entries[true]]);
        Refill(dups, [.. entries[false]]);
        return child;
    }

    private List<LogEntry> EntriesFrom(int index)
    {
        var entries = new List<LogEntry>(Count - index);
        for (int i = index; i < Count; i++)
        {
            entries.Add(this[i]);
        }

        return entries;
    }

    private void Refill(IReadOnlyList<DupEntry> dups, IReadOnlyList<LogEntry> entries)
    {
        _slots.Clear();
        foreach (DupEntry dup in dups)
        {
            _slots.Add(dup);
        }

        DupCount = dups.Count;
        foreach (LogEntry entry in entries)
        {
            Invariant.Require(Count == 0 || entry.Version > VersionAt(Count - 1), "a log's entries are in order");
            _slots.Add(entry);
        }
    }
}
