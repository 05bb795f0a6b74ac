using Cairn.Common;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Buffers;

namespace Cairn.Pg.Ops;

/// <summary>
/// The state of one execution of an operation: its object, time and data, and the data that it still needs.
/// </summary>
[Borrows(Until.InputEnds)]
internal sealed class OpContext(WorkingObject target, Func<OpLimits> limits)
{
    private const int OmapBatchEntries = 128;

    private readonly List<DataExtent> _requiredExtents = [];
    private FetchedData? _fetched;
    private int _consumedExtents;
    private long _replyBytes;
    private long _replyNameBytes;
    private long _replyValueBytes;

    public WorkingObject Object => target;

    public OpLimits Limits => limits();

    public Eversion Version { get; private set; }

    public OpCaller Caller { get; set; }

    public IReadOnlyList<ObjectOp> Steps { get; set; } = [];

    /// <summary>
    /// The size of the keys that range removals have added to the transaction, which validation could not know.
    /// </summary>
    public long RemovedKeyBytes { get; set; }

    public long NowUnixMs { get; private set; }

    /// <summary>
    /// The object's stat: the stored one until a step changes the object, and this operation's after that.
    /// </summary>
    public ObjectStat Stat
    {
        get
        {
            if (target.Mutations.Count == 0 && target.Before is ObjectStat before)
            {
                return before;
            }

            return new ObjectStat(target.Size, Version, NowUnixMs);
        }
    }

    public IReadOnlyList<DataExtent> RequiredExtents => _requiredExtents;

    /// <inheritdoc cref="OpOutcome.RequiredObject"/>
    public ObjectId? RequiredObject { get; private set; }

    /// <summary>
    /// Whether a comparison is waiting for data, so that it is not known yet whether the later steps apply.
    /// </summary>
    public bool NeedsData { get; set; }

    /// <summary>Loads the object, and discards the state of the previous execution.</summary>
    public void Start(ObjectId id, Eversion version, long nowUnixMs, FetchedData? fetched, ulong newestSnapshot = 0)
    {
        target.Load(id, newestSnapshot);
        Version = version;
        NowUnixMs = nowUnixMs;

        // If the object has changed since the fetch, the data is stale and must be fetched again.
        bool isFetchedDataValid = fetched is not null && (fetched.IsRangeLocked || fetched.Base == target.Before);
        _fetched = isFetchedDataValid ? fetched : null;

        _consumedExtents = 0;
        _replyBytes = 0;
        _replyNameBytes = 0;
        _replyValueBytes = 0;
        _requiredExtents.Clear();
        RequiredObject = null;
        NeedsData = false;
    }

    /// <summary>Adds the size of a step's result to the size of the reply.</summary>
    /// <returns>Null if this step's results and all earlier ones fit in one reply.</returns>
    public OpError? ReserveReplyBytes(long bytes, long names = 0)
    {
        _replyBytes += bytes;
        _replyNameBytes += names;
        if (_replyBytes <= Limits.MaxReplyBytes && _replyNameBytes <= Limits.MaxReplyNamesBytes)
        {
            return null;
        }

        return new OpError(
            OpStatus.TooLarge,
            $"the reply would exceed the limit of {Limits.MaxReplyBytes} bytes of data or "
                + $"{Limits.MaxReplyNamesBytes} bytes of names and keys"
        );
    }

    /// <summary>Adds the size of a step's omap or xattr entries to the size of the reply.</summary>
    /// <returns>Null if these entries and all earlier results fit in one reply.</returns>
    public OpError? ReserveReplyValues(long valueBytes, long names = 0)
    {
        _replyValueBytes += valueBytes;
        if (_replyValueBytes <= Limits.MaxReplyValueBytes)
        {
            return ReserveReplyBytes(valueBytes, names);
        }

        return new OpError(
            OpStatus.TooLarge,
            $"the operation would read more than {Limits.MaxReplyValueBytes} bytes of omap and xattr values; "
                + "ask for fewer keys at a time"
        );
    }

    /// <summary>Returns the data of a clone.</summary>
    /// <returns>Null if the store must be read first. The ranges to read are recorded.</returns>
    public IReadOnlyList<ReadOnlyMemory<byte>>? ReadClone(ObjectId clone, IEnumerable<StoredRange> ranges)
    {
        if (_fetched is not null)
        {
            return _fetched.Extents;
        }

        _requiredExtents.AddRange(ranges.Select(static r => new DataExtent(r.Offset, r.Length)));
        RequiredObject = clone;
        return null;
    }

    /// <summary>Gets the data of a range with this operation's changes applied, clipped to the object's size.</summary>
    /// <returns>False if the store must be read first. The range to read is recorded.</returns>
    public bool TryRead(ulong offset, ulong length, out ReadOnlyMemory<byte> bytes)
    {
        bytes = default;
        if (offset >= target.Size)
        {
            return true;
        }

        length = Math.Min(length, target.Size - offset);

        // Only a part of the range may have to come from the store. The changes of earlier steps are applied on top.
        DataExtent stored = target.Data.GetStoredPart(offset, length);
        ReadOnlyMemory<byte> storedBytes = default;
        if (stored.Length > 0)
        {
            // An operation that needs stored data is executed twice. The first time, _fetched is null and the extents
            // are only collected. The second time, the steps ask for the same extents in the same order.
            if (_fetched is null)
            {
                _requiredExtents.Add(stored);
                return false;
            }

            storedBytes = TakeNextFetchedExtent(_fetched, stored);
        }

        bytes = target.Data.ApplyChanges(offset, (int)length, storedBytes);
        return true;
    }

    /// <summary>
    /// Returns the fetched data of an extent. The second execution asks for the same extents in the same order as the
    /// first, so the next one is the right one.
    /// </summary>
    private ReadOnlyMemory<byte> TakeNextFetchedExtent(FetchedData fetched, DataExtent extent)
    {
        ReadOnlyMemory<byte> bytes = fetched.Extents[_consumedExtents];
        _consumedExtents++;
        Invariant.Require(
            (ulong)bytes.Length == extent.Length,
            "short read: the store returned fewer bytes than the object size"
        );
        return bytes;
    }

    /// <summary>
    /// Counts values that are read but not returned toward the size of the reply, so that they cannot make a small
    /// request expensive.
    /// </summary>
    public OpError? ReserveDiscardedValues(List<KeyValuePair<string, ReadOnlyMemory<byte>>> entries) =>
        ReserveReplyValues(entries.Sum(static e => (long)e.Value.Length));

    /// <summary>
    /// Reads one page of the omap (key-value entries) in a range. The page ends at the limit on entries or on bytes.
    /// The store is read in small batches, so that little is loaded beyond the byte limit.
    /// </summary>
    /// <returns>Whether the range has more.</returns>
    public bool ReadOmapPage(OmapRange range, int max, out List<KeyValuePair<string, ReadOnlyMemory<byte>>> page)
    {
        int maxEntries = Math.Min(max, Limits.MaxOmapEntries);
        page = [];
        long bytes = 0;
        while (true)
        {
            // A batch asks for at most the room left in the page plus one entry, which shows whether the range has
            // more.
            int count = Math.Min(OmapBatchEntries, maxEntries + 1 - page.Count);
            IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> batch = Object.ListOmap(range, count);
            foreach (KeyValuePair<string, ReadOnlyMemory<byte>> entry in batch)
            {
                bytes += StepValidator.GetAttributeBytes(entry.Key, entry.Value.Length);

                // The first entry is returned whatever its size.
                bool isTooLarge = bytes > Limits.MaxOmapRangeBytes && page.Count > 0;
                if (page.Count == maxEntries || isTooLarge)
                {
                    return true;
                }

                page.Add(entry);
            }

            bool isRangeExhausted = batch.Count < count;
            if (isRangeExhausted)
            {
                return false;
            }

            range = range.After(page[^1].Key);
        }
    }
}
