using Cairn.Common;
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
/// different stripes, so it reads each half by itself, and halves those again if necessary. Once it has the data, it
/// has the failed shards rebuilt. Rebuilding a shard discards its good blocks too, so each is first given a
/// <see cref="RebuildCheck"/>. The observer receives the result after the last check.
/// </remarks>
[Borrows(Until.RequestEnds)]
internal sealed class GatherOp
{
    private readonly ErasureBackend _backend;
    private readonly PgContext _pg;
    private readonly GatherRequest _request;
    private readonly IGatherObserver _observer;

    /// <summary>The copies that have failed in any attempt, with their errors.</summary>
    private readonly Dictionary<PeerId, string> _failures = [];

    /// <summary>The halved requests that <see cref="_part"/> belongs to, with the smallest on top.</summary>
    private readonly Stack<HalvedGather> _halved = [];

    /// <summary>The failed copies that have not been dealt with yet.</summary>
    private readonly Queue<PeerId> _copiesToCheck = [];

    private Phase _phase = Phase.Reading;

    /// <summary>The part of the request that the current attempt reads. At first it is the whole request.</summary>
    private GatherRequest _part;

    /// <summary>The result for the observer, once reading has ended.</summary>
    private GatherResult? _result;

    public GatherOp(ErasureBackend backend, PgContext pg, GatherRequest request, IGatherObserver observer)
    {
        _backend = backend;
        _pg = pg;
        _request = request;
        _observer = observer;
        _part = request;
    }

    private enum Phase
    {
        /// <summary>A <see cref="ShardGather"/> is reading the request, or a part of it.</summary>
        Reading,

        /// <summary>The data is complete, and a <see cref="RebuildCheck"/> is running for a failed shard.</summary>
        CheckingDamage,

        Done,
    }

    /// <summary>Whether the request only tests if the data can be read without one copy.</summary>
    private bool IsDryRun => _request.Without is not null;

    public void Start() => Advance();

    /// <summary>Called when the attempt to read the current part has succeeded or failed.</summary>
    public void OnAttemptFinished(GatherResult result)
    {
        Invariant.Require(_phase == Phase.Reading, $"the gather of {_request.State} must not read in phase {_phase}");

        if (result.Error is null)
        {
            OnPartRead(result);
        }
        else
        {
            OnPartFailed(result);
        }

        Advance();
    }

    /// <summary>Called when the dry run for a failed shard has ended.</summary>
    public void OnRebuildChecked(ObjectShard shard, bool canRebuild)
    {
        Invariant.Require(
            _phase == Phase.CheckingDamage,
            $"the gather of {_request.State} must not check a shard in phase {_phase}"
        );

        if (canRebuild)
        {
            _backend.Reader.ForgetDamage(shard);
            MarkMissing(shard);
        }
        else if (_backend.Locator.IsMissingAnywhere(shard.Object))
        {
            // Another check may succeed once the missing shard has been recovered.
            _backend.Reader.ForgetDamage(shard);
        }

        Advance();
    }

    /// <summary>Starts the next step of the current phase.</summary>
    private void Advance()
    {
        switch (_phase)
        {
            case Phase.Reading:
                StartAttempt();
                break;
            case Phase.CheckingDamage:
                CheckNextFailedCopy();
                break;
            case Phase.Done:
                _observer.OnGathered(_result!);
                break;
        }
    }

    private void StartAttempt()
    {
        ObjectId id = _request.State.HeadId;
        List<PeerId> candidates = _request.IsRecovery
            ? _backend.Locator.FindRecoverySources(id, _request.Version)
            : _backend.Locator.FindCopies(id, _request.Version);
        candidates.RemoveAll(copy => copy == _request.Without);

        _backend.Reader.Start(new ShardGather(_backend, _pg, _part, candidates, _failures, this));
    }

    /// <summary>Continues with the next upper half that is unread, or ends reading if there is none.</summary>
    private void OnPartRead(GatherResult result)
    {
        while (_halved.TryPeek(out HalvedGather? halved))
        {
            if (halved.LowerResult is null)
            {
                halved.LowerResult = result;
                _part = halved.GetUpperHalf();
                return;
            }

            // The part was an upper half, so it completes the request that was halved.
            _halved.Pop();
            result = halved.Join(result);
        }

        EndReading(result);
    }

    /// <summary>Continues with the lower half of the part, or fails the whole request if halving cannot help.</summary>
    private void OnPartFailed(GatherResult result)
    {
        bool mayHalve = _failures.Count > 0 && _part.Queries.Count == 0;
        HalvedGather? halved = mayHalve ? HalvedGather.TryCreate(_part) : null;
        if (halved is null)
        {
            EndReading(result);
            return;
        }

        _halved.Push(halved);
        _part = halved.GetLowerHalf();
    }

    /// <summary>
    /// Keeps the result of the whole request, and decides whether failed copies must be checked next.
    /// </summary>
    private void EndReading(GatherResult result)
    {
        _result = result;

        // A dry run neither reports nor repairs further damage.
        if (IsDryRun)
        {
            _phase = Phase.Done;
            return;
        }

        // The request can succeed although some copies failed, because their data is decoded from the other shards.
        bool hasReadEverything = result.Error is null;
        foreach ((PeerId copy, string error) in _failures)
        {
            LogFailure(copy, error);
            if (hasReadEverything)
            {
                // The other shards sufficed for this request, so it may be possible to rebuild this one from them.
                _copiesToCheck.Enqueue(copy);
            }
            else
            {
                // Too few shards are readable to rebuild this one, so it is only ruled out as a source for recovery.
                _backend.Locator.RecordUnusable(copy, _request.State.HeadId, _request.Version);
            }
        }

        _phase = _copiesToCheck.Count > 0 ? Phase.CheckingDamage : Phase.Done;
    }

    private void LogFailure(PeerId copy, string error)
    {
        PgEventLevel level = _pg.Interval.Acting.Contains(copy) ? PgEventLevel.Error : PgEventLevel.Debug;
        _pg.LogEvent(level, $"cannot read {_request.State}: {error}");
    }

    /// <summary>
    /// Checks the next copy (one OSD's shard) that failed during an otherwise successful read. A dry run tests whether
    /// it can be rebuilt; <c>OnRebuildChecked</c> then marks it as missing if so, and leads back here. When no copy is
    /// left, the observer gets the result of the read.
    /// </summary>
    private void CheckNextFailedCopy()
    {
        Invariant.Require(!IsDryRun, $"a dry run for {_request.State} must not start another dry run");
        Invariant.Require(
            _result is { Error: null },
            $"a shard of {_request.State} may be given up only if the other shards have provided the data"
        );

        while (_copiesToCheck.TryDequeue(out PeerId copy))
        {
            ObjectShard shard = new(copy, _request.State.HeadId, _request.Version);

            // A copy that no longer takes part in writes is never rebuilt, so it needs no dry run.
            if (!TakesPartInWrites(copy))
            {
                MarkMissing(shard);
                continue;
            }

            // Known damage is skipped, because it is already being checked or has proved impossible to rebuild.
            bool isNewDamage = _backend.Reader.RecordDamage(shard);
            if (isNewDamage)
            {
                RebuildCheck dryRun = new(_backend, shard, this);
                dryRun.Start();
                return;
            }
        }

        _phase = Phase.Done;
        _observer.OnGathered(_result!);
    }

    private bool TakesPartInWrites(PeerId copy) => copy == _pg.Whoami || _pg.Replicas.Contains(copy);

    /// <summary>
    /// Keeps a shard from being read again. Recovery then rebuilds it, if its copy takes part in writes.
    /// </summary>
    private void MarkMissing(ObjectShard shard) => _backend.Locator.Repair(shard.Copy, shard.Object, shard.Version);
}
