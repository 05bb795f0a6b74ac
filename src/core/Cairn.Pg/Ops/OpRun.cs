using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Ops;

/// <summary>One execution of one operation: its object, clock and data, and what it still needs.</summary>
/// <param name="isSame">Says whether two versions of an object look the same to clients. The older version comes first.</param>
internal sealed class OpRun(WorkingObject target, Func<OpLimits> limits, Func<ObjectId, Eversion, Eversion, bool>? isSame)
{
    private readonly List<DataExtent> _needs = [];
    private FetchedData? _fetched;
    private int _taken;
    private long _answerBytes;
    private long _answerNames;

    public WorkingObject Object => target;

    public OpLimits Limits => limits();

    public Eversion Version { get; private set; }

    public long NowUnixMs { get; private set; }

    /// <summary>The object's stat: the stored one until a step changes the object, and this operation's after that.</summary>
    public ObjectStat Stat => target.Mutations.Count == 0 && target.Before is { } before
        ? before
        : new(target.Size, Version, NowUnixMs);

    public IReadOnlyList<DataExtent> Needs => _needs;

    /// <inheritdoc cref="OpOutcome.NeedsOf"/>
    public ObjectId? NeedsOf { get; private set; }

    /// <summary>Whether a compare is waiting for data, so that it is not known yet whether the later steps count.</summary>
    public bool Undecided { get; set; }

    public void Start(ObjectId id, Eversion version, long nowUnixMs, FetchedData? fetched, ulong newestSnapshot = 0)
    {
        target.Load(id, newestSnapshot);
        Version = version;
        NowUnixMs = nowUnixMs;
        // If the object has changed since the fetch, the bytes belong to another state and must be fetched again.
        _fetched = fetched is not null && (fetched.IsHeld || fetched.Base == target.Before) ? fetched : null;
        _taken = 0;
        _answerBytes = 0;
        _answerNames = 0;
        _needs.Clear();
        NeedsOf = null;
        Undecided = false;
    }

    /// <summary>Whether the stored object has a newer version, but no client has changed it since the older one.</summary>
    public bool IsUnchangedSince(Eversion older) =>
        target.Mutations.Count == 0 && target.Before is { } before && isSame?.Invoke(target.Id.Family, older, before.Version) == true;

    /// <summary>Counts what a step returns.</summary>
    /// <returns>Null if this step's results and all earlier ones fit in one reply.</returns>
    public OpFault? Answer(long bytes, long names = 0)
    {
        _answerBytes += bytes;
        _answerNames += names;
        return _answerBytes > Limits.AnswerBytesMax || _answerNames > Limits.AnswerNamesBytesMax
            ? new(
                OpStatus.TooLarge,
                $"one operation returns at most {Limits.AnswerBytesMax} bytes, and {Limits.AnswerNamesBytesMax} of names")
            : null;
    }

    /// <summary>The data of an older state.</summary>
    /// <returns>Null if the store must be read first. The ranges to read are recorded.</returns>
    public IReadOnlyList<ReadOnlyMemory<byte>>? ReadState(ObjectId state, IEnumerable<StoredRange> ranges)
    {
        if (_fetched is not null)
        {
            return _fetched.Extents;
        }

        _needs.AddRange(ranges.Select(static r => new DataExtent(r.Offset, r.Length)));
        NeedsOf = state;
        return null;
    }

    /// <summary>The data of a range with this operation's changes, clipped to the object's size.</summary>
    /// <returns>False if the store must be read first. The range to read is recorded.</returns>
    public bool TryRead(ulong offset, ulong length, out ReadOnlyMemory<byte> bytes)
    {
        bytes = default;
        if (offset >= target.Size)
        {
            return true;
        }

        length = Math.Min(length, target.Size - offset);
        DataExtent stored = target.Data.StoredPart(offset, length);
        ReadOnlyMemory<byte> storedBytes = default;
        if (stored.Length > 0)
        {
            if (_fetched is null)
            {
                _needs.Add(stored);
                return false;
            }

            storedBytes = _fetched.Extents[_taken++];
            Common.Invariant.Require((ulong)storedBytes.Length == stored.Length, "the store read fewer bytes than the object has");
        }

        bytes = target.Data.Compose(offset, (int)length, storedBytes);
        return true;
    }
}
