using Cairn.Erasure;
using Cairn.Objects;
using Cairn.Pg.Buffers;
using Cairn.Pg.Effects;
using Cairn.Pg.Messages;
using Cairn.Pg.Recovery;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>
/// Runs the primary's gathers, and deals with the shards that fail in them. Damage is local: a shard with a bad block
/// still serves its other blocks, and may be needed for them.
/// </summary>
internal sealed class ShardReader(ErasureBackend backend, PgContext pg, ShardServer server, ShardPushBuilder pushes)
{
    /// <summary>The unit in which the store detects damage.</summary>
    private const ulong BlockBytes = 4096;

    /// <summary>The running gathers. Each has a sequence number of its own, and one for each of its reads.</summary>
    private readonly SortedDictionary<ulong, ShardGather> _gathers = [];

    /// <summary>
    /// The damaged shards that are being checked or cannot be rebuilt. Further reads do not check them again.
    /// </summary>
    private readonly HashSet<ObjectShard> _damaged = [];

    private ulong _sequence;

    public void EndInterval()
    {
        _gathers.Clear();
        _damaged.Clear();
    }

    public void OnTick()
    {
        List<ShardGather> gathers = [.. _gathers.Values.Distinct()];
        foreach (ShardGather gather in gathers)
        {
            if (!gather.IsDone)
            {
                gather.OnTick();
            }
        }
    }

    public void OnReply(ShardReadReply reply)
    {
        if (_gathers.TryGetValue(reply.Sequence, out ShardGather? gather))
        {
            gather.OnReply(reply);
        }
    }

    public ulong NextSequence() => ++_sequence;

    /// <summary>Gathers from the shards, and has those that turn out to be damaged rebuilt.</summary>
    /// <remarks>
    /// The callback is not called within this call. The caller must keep the object from being written until then.
    /// </remarks>
    [Borrows(Until.RequestEnds)]
    public void Gather(GatherRequest request, Action<GatherResult> callback)
    {
        Dictionary<PeerId, string> failures = [];
        GatherInParts(request, failures, OnGathered);

        void OnGathered(GatherResult result)
        {
            bool isRebuildCheck = request.Without is not null;
            if (!isRebuildCheck)
            {
                ReportFailures(request, result, failures);
            }

            if (isRebuildCheck || result.Error is not null)
            {
                callback(result);
                return;
            }

            Repair(request.State.HeadId, request.Version, new Queue<PeerId>(failures.Keys), () => callback(result));
        }
    }

    public void SendRead(PeerId copy, ShardRead request, ShardGather gather)
    {
        _gathers[request.Sequence] = gather;
        if (copy == pg.Whoami)
        {
            server.Serve(request, gather.OnReply);
        }
        else
        {
            pg.Send(copy, request);
        }
    }

    private void ReportFailures(GatherRequest request, GatherResult result, Dictionary<PeerId, string> failures)
    {
        foreach ((PeerId copy, string error) in failures)
        {
            PgEventLevel level = pg.Interval.Acting.Contains(copy) ? PgEventLevel.Error : PgEventLevel.Debug;
            pg.LogEvent(level, $"cannot read {request.State}: {error}");
            if (result.Error is not null)
            {
                backend.Locator.RecordUnusable(copy, request.State.HeadId, request.Version);
            }
        }
    }

    /// <summary>
    /// If too many shards fail, they may do so in different stripes, so each half is then gathered by itself.
    /// </summary>
    [Borrows(Until.RequestEnds)]
    private void GatherInParts(
        GatherRequest request,
        Dictionary<PeerId, string> failures,
        Action<GatherResult> callback
    )
    {
        ShardGather gather = new(backend, pg, request, FindCandidates(request), failures, OnGathered);

        // The gather must get ticks even if it has too few copies to send a read, because it then fails on a tick.
        _gathers.Add(NextSequence(), gather);
        gather.Start();

        void OnGathered(GatherResult result)
        {
            RemoveFinishedGathers();

            bool mayHalve = result.Error is not null && failures.Count > 0 && request.Queries.Count == 0;
            ulong? middle = mayHalve ? FindMiddle(request.Ranges) : null;
            if (middle is null)
            {
                callback(result);
                return;
            }

            GatherHalves(request, middle.Value, failures, callback);
        }
    }

    [Borrows(Until.RequestEnds)]
    private void GatherHalves(
        GatherRequest request,
        ulong middle,
        Dictionary<PeerId, string> failures,
        Action<GatherResult> callback
    )
    {
        GatherInParts(Clip(request, new ByteRange(0, middle)), failures, OnLowerHalf);

        void OnLowerHalf(GatherResult lower)
        {
            if (lower.Error is not null)
            {
                callback(lower);
                return;
            }

            GatherRequest upperHalf = Clip(request, new ByteRange(middle, ulong.MaxValue));
            GatherInParts(upperHalf, failures, upper => OnUpperHalf(lower, upper));
        }

        void OnUpperHalf(GatherResult lower, GatherResult upper)
        {
            if (upper.Error is not null || request.Sink is not null)
            {
                callback(upper);
                return;
            }

            callback(upper with { Data = Join(request, middle, lower, upper) });
        }
    }

    private List<PeerId> FindCandidates(GatherRequest request)
    {
        ObjectId id = request.State.HeadId;
        List<PeerId> copies = request.IsRecovery
            ? backend.Locator.FindRecoverySources(id, request.Version)
            : backend.Locator.FindCopies(id, request.Version);
        copies.RemoveAll(copy => copy == request.Without);
        return copies;
    }

    private void RemoveFinishedGathers()
    {
        List<ulong> finished = [.. _gathers.Where(static g => g.Value.IsDone).Select(static g => g.Key)];
        foreach (ulong sequence in finished)
        {
            _gathers.Remove(sequence);
        }
    }

    /// <returns>A block boundary with data on both sides, or null if there is none.</returns>
    private static ulong? FindMiddle(IReadOnlyList<ShardRange> ranges)
    {
        if (ranges.Count == 0)
        {
            return null;
        }

        ulong firstBlock = ranges.Min(static r => r.Range.From) / BlockBytes;
        ulong lastBlock = (ranges.Max(static r => r.Range.To) - 1) / BlockBytes;
        if (firstBlock >= lastBlock)
        {
            return null;
        }

        ulong middleBlock = (firstBlock + lastBlock + 1) / 2;
        return middleBlock * BlockBytes;
    }

    private static GatherRequest Clip(GatherRequest request, ByteRange half)
    {
        List<ShardRange> clipped = [];
        foreach (ShardRange wanted in request.Ranges)
        {
            ByteRange part = wanted.Range.Intersect(half);
            if (!part.IsEmpty)
            {
                clipped.Add(new ShardRange(wanted.Shard, part));
            }
        }

        return request with
        {
            Ranges = clipped,
        };
    }

    /// <summary>Returns the content of each range of a request, from the results of its two halves.</summary>
    private static ReadOnlyMemory<byte>[] Join(
        GatherRequest request,
        ulong middle,
        GatherResult lower,
        GatherResult upper
    )
    {
        Queue<ReadOnlyMemory<byte>> lowerParts = new(lower.Data);
        Queue<ReadOnlyMemory<byte>> upperParts = new(upper.Data);
        var joined = new ReadOnlyMemory<byte>[request.Ranges.Count];
        for (int i = 0; i < joined.Length; i++)
        {
            ByteRange range = request.Ranges[i].Range;
            if (range.To <= middle)
            {
                joined[i] = lowerParts.Dequeue();
            }
            else if (range.From >= middle)
            {
                joined[i] = upperParts.Dequeue();
            }
            else
            {
                ReadOnlyMemory<byte> lowerPart = lowerParts.Dequeue();
                ReadOnlyMemory<byte> upperPart = upperParts.Dequeue();
                byte[] whole = [.. lowerPart.Span, .. upperPart.Span];
                joined[i] = whole;
            }
        }

        return joined;
    }

    /// <summary>
    /// Rebuilding a shard discards its good blocks too, so it is only started once it is known to succeed.
    /// </summary>
    private void Repair(ObjectId id, Eversion version, Queue<PeerId> copies, Action callback)
    {
        while (copies.TryDequeue(out PeerId copy))
        {
            // A stray is not rebuilt. Marking its shard as missing only keeps it from being asked again.
            if (copy != pg.Whoami && !pg.Replicas.Contains(copy))
            {
                backend.Locator.Repair(copy, id, version);
                continue;
            }

            ObjectShard shard = new(copy, id, version);
            if (!_damaged.Add(shard))
            {
                continue;
            }

            pushes.CheckRebuild(id, version, copy, TransferCursor.Start, canRebuild =>
            {
                OnRebuildChecked(shard, canRebuild);
                Repair(id, version, copies, callback);
            });
            return;
        }

        callback();
    }

    private void OnRebuildChecked(ObjectShard shard, bool canRebuild)
    {
        if (canRebuild)
        {
            _damaged.Remove(shard);
            backend.Locator.Repair(shard.Copy, shard.Object, shard.Version);
        }
        else if (backend.Locator.IsMissingAnywhere(shard.Object))
        {
            // Another check may succeed once the missing shard has been recovered.
            _damaged.Remove(shard);
        }
    }
}
