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

    private readonly SortedDictionary<ulong, ShardGather> _gathers = [];

    /// <summary>
    /// The damaged shards that are being checked or cannot be rebuilt. Further reads do not check them again.
    /// </summary>
    private readonly HashSet<(PeerId Copy, ObjectId Object, Eversion Version)> _damaged = [];
    private ulong _sequence;

    public void EndInterval()
    {
        _gathers.Clear();
        _damaged.Clear();
    }

    public void OnTick() =>
        _gathers.Values.Distinct().ToList().ForEach(static gather => (gather.IsDone ? null : gather)?.OnTick());

    public void OnReply(ShardReadReply reply) => _gathers.GetValueOrDefault(reply.Sequence)?.OnReply(reply);

    public ulong NextSequence() => ++_sequence;

    /// <param name="callback">
    /// Not called within this call. The caller must keep the object from being written until then.
    /// </param>
    [Borrows(Until.RequestEnds)]
    public void Gather(GatherRequest request, Action<GatherResult> callback)
    {
        Dictionary<PeerId, string> failures = [];
        GatherInParts(request, failures, result =>
        {
            foreach ((PeerId copy, string error) in request.Without is null ? failures : [])
            {
                pg.LogEvent(
                    pg.Interval.Acting.Contains(copy) ? PgEventLevel.Error : PgEventLevel.Debug,
                    $"cannot read {request.State}: {error}"
                );
                if (result.Error is not null)
                {
                    backend.Locator.RecordUnusable(copy, request.State.HeadId, request.Version);
                }
            }

            bool mayRepair = result.Error is null && request.Without is null;
            Repair(request.State.HeadId, request.Version, new(mayRepair ? failures.Keys : []), () => callback(result));
        });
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
        ObjectId id = request.State.HeadId;
        List<PeerId> copies = request.IsRecovery
            ? backend.Locator.FindRecoverySources(id, request.Version)
            : backend.Locator.FindCopies(id, request.Version);
        copies.RemoveAll(copy => copy == request.Without);
        ShardGather gather = new(backend, pg, request, copies, failures, result =>
        {
            _gathers.Where(static g => g.Value.IsDone).ToList().ForEach(g => _gathers.Remove(g.Key));
            if (
                result.Error is null
                || failures.Count == 0
                || request.Queries.Count > 0
                || FindMiddle(request.Ranges) is not { } middle
            )
            {
                callback(result);
                return;
            }

            ByteRange low = new(0, middle),
                high = new(middle, ulong.MaxValue);
            GatherInParts(Clip(request, low), failures, first =>
            {
                if (first.Error is not null)
                {
                    callback(first);
                    return;
                }

                GatherInParts(Clip(request, high), failures, second =>
                    callback(
                        second.Error is null && request.Sink is null
                            ? second with
                            {
                                Data = Join(request, middle, first, second),
                            }
                            : second
                    )
                );
            });
        });
        _gathers.Add(NextSequence(), gather); // If it has too few copies, it fails on the next tick.
        gather.Start();
    }

    /// <returns>A block boundary with data on both sides, or null if there is none.</returns>
    private static ulong? FindMiddle(IReadOnlyList<ShardRange> ranges) =>
        ranges.Count > 0
        && (ranges.Min(static r => r.Range.From) / BlockBytes, (ranges.Max(static r => r.Range.To) - 1) / BlockBytes)
            is var (first, last)
        && first < last
            ? (first + last + 1) / 2 * BlockBytes
            : null;

    private static GatherRequest Clip(GatherRequest request, ByteRange half) =>
        request with
        {
            Ranges =
            [
                .. request
                    .Ranges.Select(r => r with { Range = r.Range.Intersect(half) })
                    .Where(static r => !r.Range.IsEmpty),
            ],
        };

    private static ReadOnlyMemory<byte>[] Join(
        GatherRequest request,
        ulong middle,
        GatherResult first,
        GatherResult second
    )
    {
        Queue<ReadOnlyMemory<byte>> low = new(first.Data),
            high = new(second.Data);
        return
        [
            .. request.Ranges.Select(r =>
                r.Range.To <= middle ? low.Dequeue()
                : r.Range.From >= middle ? high.Dequeue()
                : (byte[])[.. low.Dequeue().Span, .. high.Dequeue().Span]
            ),
        ];
    }

    /// <summary>
    /// Rebuilding a shard discards its good blocks too, so it is only started once it is known to succeed.
    /// </summary>
    private void Repair(ObjectId id, Eversion version, Queue<PeerId> copies, Action callback)
    {
        while (copies.TryDequeue(out PeerId copy))
        {
            if (copy != pg.Whoami && !pg.Replicas.Contains(copy))
            {
                backend.Locator.Repair(copy, id, version); // A stray is only no longer asked.
            }
            else if (_damaged.Add((copy, id, version)))
            {
                pushes.CheckRebuild(id, version, copy, TransferCursor.Start, canRebuild =>
                {
                    if (canRebuild || backend.Locator.IsMissingAnywhere(id)) // It may succeed once the missing shard is back.
                    {
                        _damaged.Remove((copy, id, version));
                    }

                    if (canRebuild)
                    {
                        backend.Locator.Repair(copy, id, version);
                    }

                    Repair(id, version, copies, callback);
                });
                return;
            }
        }

        callback();
    }
}
