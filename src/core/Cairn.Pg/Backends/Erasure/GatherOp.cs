using Cairn.Common;
using Cairn.Erasure;
using Cairn.Objects;
using Cairn.Pg.Buffers;
using Cairn.Pg.Effects;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>
/// Serves one <see cref="GatherRequest"/>, and deals with the shards that fail in it. Damage is local: a shard with a
/// bad block still serves its other blocks, and may be needed for them.
/// </summary>
/// <remarks>
/// It first tries to read everything with one <see cref="ShardGather"/>. If too many shards fail, they may do so in
/// different stripes, so it reads each half by itself, and halves those again if necessary. A single block that still
/// fails ends the request. Only the rebuild of a missing shard continues without it, once waiting has proved useless.
/// If it gets all of the data, it has the damaged shards repaired.
/// </remarks>
[Borrows(Until.RequestEnds)]
internal sealed class GatherOp(ErasureBackend backend, PgContext pg, GatherRequest request, IGatherObserver observer)
{
    /// <summary>The copies that have failed in any attempt, with their errors.</summary>
    private readonly Dictionary<PeerId, string> _failures = [];

    /// <summary>The halved requests that <see cref="_part"/> belongs to, with the smallest on top.</summary>
    private readonly Stack<HalvedGather> _halved = [];

    /// <summary>The blocks that the result omits.</summary>
    private readonly List<ByteRange> _lost = [];

    /// <summary>The part of the request that the current attempt reads, or null if it reads all of it.</summary>
    private GatherRequest? _part;

    /// <summary>The copies that the current attempt could not ask, although they may have a shard.</summary>
    private List<PeerId> _awaitedAtStart = [];

    /// <summary>Whether a copy that has the object has failed to read a part of it.</summary>
    private bool _hasFoundDamage;

    private GatherRequest Part => _part ?? request;

    private ObjectId Head => request.State.HeadId;

    public void Start() => StartAttempt();

    /// <summary>Called when a copy has answered a read with an error.</summary>
    public void OnReadFailed(PeerId copy, ShardReadReply reply)
    {
        if (reply.LacksVersion)
        {
            backend.Locator.RecordAbsent(copy, Head, request.Version);
        }
        else
        {
            _hasFoundDamage = true;
        }
    }

    /// <summary>Called when the attempt to read the current part has succeeded or failed.</summary>
    public void OnAttemptFinished(GatherResult result)
    {
        if (result.Error is null)
        {
            OnPartRead(result);
        }
        else
        {
            OnPartFailed(result);
        }
    }

    private void StartAttempt()
    {
        _awaitedAtStart = backend.Locator.ListAwaitedCopies();
        List<PeerId> candidates = backend.Locator.FindCopies(Head, request.Version);
        backend.Reader.Start(new ShardGather(backend, pg, Part, candidates, _failures, this));
    }

    /// <summary>Continues with the next upper half that is unread, or finishes if there is none.</summary>
    private void OnPartRead(GatherResult result)
    {
        while (_halved.TryPeek(out HalvedGather? halved))
        {
            if (halved.LowerResult is null)
            {
                halved.LowerResult = result;
                _part = halved.GetUpperHalf();
                StartAttempt();
                return;
            }

            // The part was an upper half, so it completes the request that was halved.
            _halved.Pop();
            result = halved.Join(result);
        }

        Finish(result);
    }

    /// <summary>Continues with the lower half of the part, if the part may have failed because of bad blocks.</summary>
    private void OnPartFailed(GatherResult result)
    {
        if (!MayHaveFailedByDamage())
        {
            Finish(result);
            return;
        }

        HalvedGather? halved = HalvedGather.TryCreate(Part, (ulong)pg.Options.DamageBlockBytes);
        if (halved is null)
        {
            OnBlockFailed(result);
            return;
        }

        _halved.Push(halved);
        _part = halved.GetLowerHalf();
        StartAttempt();
    }

    /// <summary>Whether k shards have the version. If not, the entire object is unreadable, not only a part.</summary>
    private bool MayHaveFailedByDamage()
    {
        if (!_hasFoundDamage || Part.Queries.Count > 0 || !backend.Locator.IsCurrent(Head, request.Version))
        {
            return false;
        }

        return backend.Locator.HasEnoughShards(backend.Locator.FindCopies(Head, request.Version));
    }

    /// <summary>Handles a single block that fewer than k of the known shards can read.</summary>
    private void OnBlockFailed(GatherResult result)
    {
        List<PeerId> awaited = [.. _awaitedAtStart.Union(backend.Locator.ListAwaitedCopies())];
        if (!request.MayOmitLostBlocks)
        {
            if (awaited.Count == 0)
            {
                backend.Locator.RecordLostStripe(Head, request.Version);
            }

            Finish(result);
            return;
        }

        if (backend.Locator.TryDelayRebuild(request.State, request.Version, Part.Ranges[0], awaited))
        {
            Finish(result);
            return;
        }

        backend.Locator.RecordLostStripe(Head, request.Version);

        // The shard is rebuilt without this block, which is then marked as lost in it.
        Invariant.Require(request.Sink is null, $"a lost block of {request.State} must never be sent to a client");
        _lost.AddRange(Part.Ranges.Select(static r => r.Range));
        ReadOnlyMemory<byte>[] padding = [.. Part.Ranges.Select(static r => new byte[r.Range.Length])];
        OnPartRead(new GatherResult(Error: null, padding, Extents: []));
    }

    private void Finish(GatherResult result)
    {
        bool isComplete = result.Error is null && _lost.Count == 0;
        foreach ((PeerId copy, string error) in _failures)
        {
            PgEventLevel level = pg.Interval.Acting.Contains(copy) ? PgEventLevel.Error : PgEventLevel.Debug;
            pg.LogEvent(level, $"cannot read {request.State}: {error}");
            if (isComplete)
            {
                backend.Locator.RequestRepair(copy, Head, request.Version);
            }
        }

        if (_lost.Count > 0)
        {
            result = result with { Lost = ByteRange.Merge(_lost) };
            pg.LogEvent(PgEventLevel.Error, $"{result.Lost.Count} range(s) of {request.State} cannot be decoded");
        }

        observer.OnGathered(result);
    }
}
