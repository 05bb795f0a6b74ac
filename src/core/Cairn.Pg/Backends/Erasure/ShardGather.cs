using Cairn.Erasure;
using Cairn.Objects;
using Cairn.Pg.Buffers;
using Cairn.Pg.Log;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>What the primary needs from the shards of one version of an object.</summary>
/// <param name="State">The head or clone that the ranges belong to.</param>
/// <param name="Version">The version of the head.</param>
/// <param name="Ranges">The ranges to read. Those of one shard are in order, and do not overlap.</param>
/// <param name="Queries">The extents to list on every data shard.</param>
internal sealed record GatherRequest(
    ObjectId State,
    Eversion Version,
    IReadOnlyList<ShardRange> Ranges,
    IReadOnlyList<ExtentQuery> Queries,
    bool IsRecovery = false
)
{
    /// <summary>A copy that must not be read.</summary>
    public PeerId? Without { get; init; }

    /// <summary>Provides the buffers for the result.</summary>
    public Func<int, Memory<byte>> Allocate { get; init; } =
        static length => GC.AllocateUninitializedArray<byte>(length);

    /// <summary>
    /// If set, it receives each range instead of the result, at least once. That saves a copy unless data is decoded.
    /// </summary>
    public Action<ShardRange, ReadOnlySpan<byte>>? Sink { get; init; }
}

/// <param name="Error">Null on success.</param>
/// <param name="Data">The content of each range.</param>
/// <param name="Extents">For each query and each data shard, ranges that include the shard's extents.</param>
internal sealed record GatherResult(string? Error, ReadOnlyMemory<byte>[] Data, List<ByteRange>[][] Extents);

/// <summary>
/// Reads exactly the requested ranges from their shards. If one of those is missing, fails or is slow, it reads the
/// same offsets from any k shards and decodes. Whichever completes first provides the result.
/// </summary>
/// <param name="failures">Receives the copies that failed, with their errors.</param>
internal sealed class ShardGather(
    ErasureBackend backend,
    PgContext pg,
    GatherRequest request,
    List<PeerId> candidates,
    Dictionary<PeerId, string> failures,
    Action<GatherResult> callback
)
{
    /// <summary>
    /// A shard that has not replied after this long is replaced by another. Hard disks under load take tens of
    /// milliseconds.
    /// </summary>
    private const long HedgeMs = 100;

    [Borrows(Until.RequestEnds)]
    private readonly List<Read> _reads = [];
    private readonly int[] _wanted =
        request.Queries.Count > 0
            ? [.. Enumerable.Range(0, backend.DataShards)]
            : [.. request.Ranges.Select(static r => r.Shard).Distinct()];

    private List<ByteRange>? _decodedRanges;

    public bool IsDone { get; private set; }

    /// <summary>The candidates must have k different shards.</summary>
    public void Start()
    {
        if (Array.TrueForAll(_wanted, shard => candidates.Exists(copy => copy.Shard.Value == shard)))
        {
            Array.ForEach(_wanted, shard =>
                Send(
                    candidates.Find(copy => copy.Shard.Value == shard),
                    [.. request.Ranges.Where(r => r.Shard == shard).Select(static r => r.Range)],
                    isForDecoding: false
                )
            );
        }
        else
        {
            RequestForDecoding();
        }
    }

    /// <summary>Repeats requests that may have been lost, and asks further shards in place of slow ones.</summary>
    public void OnTick()
    {
        foreach (Read read in _reads.Where(static r => r.Reply is null).ToList())
        {
            if (read.Copy != pg.Whoami && !pg.Peers.Contains(read.Copy))
            {
                _reads.Remove(read); // A stray has gone down, which does not end the interval.
                candidates.Remove(read.Copy);
            }
            else if (pg.NowMs - read.SentAtMs >= pg.Options.ResendMs)
            {
                read.SentAtMs = pg.NowMs;
                backend.Reader.SendRead(read.Copy, read.Message, this);
            }
            else if (pg.NowMs < read.StartedAtMs + HedgeMs)
            {
                pg.WakeAt(read.StartedAtMs + HedgeMs); // Only the earliest request for a tick is kept.
            }
        }

        Advance();
    }

    public void OnReply(ShardReadReply reply)
    {
        if (IsDone || _reads.Find(r => r.Message.Sequence == reply.Sequence && r.Reply is null) is not { } read)
        {
            return;
        }

        bool isComplete =
            reply.Data.Length == read.Ranges.Sum(static r => r.Length) && reply.Extents.Count == request.Queries.Count;
        if (reply.Error.Length > 0 || !isComplete)
        {
            failures[read.Copy] = reply.Error.Length > 0 ? reply.Error : $"{read.Copy} sent an incomplete reply";
            _reads.RemoveAll(r => r.Copy == read.Copy);
            candidates.Remove(read.Copy);
        }
        else if (request.Sink is { } sink && !read.IsForDecoding)
        {
            foreach (ShardRange range in request.Ranges.Where(r => r.Shard == read.Shard))
            {
                sink(range, Slice(read.Ranges, reply.Data, range.Range).Span);
            }

            read.Reply = reply with { Data = default };
        }
        else
        {
            Memory<byte> copy = request.Allocate(reply.Data.Length);
            reply.Data.CopyTo(copy);
            read.Reply = reply with { Data = copy };
        }

        Advance();
    }

    /// <param name="data">
    /// The content of <paramref name="ranges"/>, concatenated. One of them includes the wanted range.
    /// </param>
    private static ReadOnlyMemory<byte> Slice(List<ByteRange> ranges, ReadOnlyMemory<byte> data, ByteRange wanted) =>
        data.Slice(ranges.Sum(r => r.Intersect(new ByteRange(0, wanted.From)).Length), wanted.Length);

    private void Advance()
    {
        List<Read> direct = _reads.FindAll(static r => !r.IsForDecoding);
        if (direct.Count(static r => r.Reply is not null) == _wanted.Length)
        {
            Complete(direct);
        }
        else if (
            _reads
                .Where(static r => r is { IsForDecoding: true, Reply: not null })
                .DistinctBy(static r => r.Shard)
                .ToList()
                is var sources
            && sources.Count >= backend.DataShards
        )
        {
            Complete(sources[..backend.DataShards]);
        }
        else if (direct.Count < _wanted.Length && !backend.Locator.HasEnoughShards(candidates))
        {
            string reasons = string.Concat(failures.Values.Select(static error => $"; {error}"));
            Finish(new GatherResult($"fewer than {backend.DataShards} shards are readable{reasons}", [], []));
        }
        else if (direct.Count < _wanted.Length || direct.Exists(IsSlow))
        {
            RequestForDecoding();
        }
    }

    private bool IsSlow(Read read) =>
        read.Reply is null && pg.NowMs - read.StartedAtMs >= HedgeMs * (request.IsRecovery ? 50 : 1);

    /// <summary>Keeps k reads of different shards under way that are not slow, if possible.</summary>
    private void RequestForDecoding()
    {
        _decodedRanges ??= ByteRange.Merge(request.Ranges.Select(static r => r.Range));
        bool IsCovered(int shard) => _reads.Exists(r => r.IsForDecoding && r.Shard == shard && !IsSlow(r));
        foreach (
            PeerId copy in candidates
                .OrderBy(c => _reads.Exists(r => r.Copy == c && IsSlow(r)))
                .ThenBy(c => c != pg.Whoami && !pg.Replicas.Contains(c))
                .ThenBy(c => !_wanted.Contains(c.Shard.Value))
                .ToList()
        )
        {
            if (
                Enumerable.Range(0, pg.Pool.Size).Count(IsCovered) < backend.DataShards
                && !IsCovered(copy.Shard.Value)
                && !_reads.Exists(r => r.IsForDecoding && r.Copy == copy)
            )
            {
                Send(copy, _decodedRanges, isForDecoding: true);
            }
        }
    }

    private void Send(PeerId copy, List<ByteRange> ranges, bool isForDecoding)
    {
        ShardRead message = new(
            backend.Reader.NextSequence(),
            request.State,
            request.Version,
            ranges.ConvertAll(static r => new DataRange(r.From, r.To)),
            request.Queries,
            request.IsRecovery
        )
        {
            Pg = pg.Id,
            Epoch = pg.Map.Epoch,
        };
        _reads.Add(new Read(copy, message, ranges, isForDecoding, pg.NowMs) { SentAtMs = pg.NowMs });
        backend.Reader.SendRead(copy, message, this);
        pg.WakeAt(pg.NowMs + HedgeMs);
    }

    private void Complete(List<Read> reads)
    {
        List<(int Shard, List<ByteRange> Ranges, ReadOnlyMemory<byte> Data)> shards = reads.ConvertAll(static r =>
            (r.Shard, r.Ranges, r.Reply!.Data)
        );
        int[] absent = Array.FindAll(_wanted, shard => !reads.Exists(r => r.Shard == shard));
        if (absent.Length > 0 && request.Ranges.Count > 0)
        {
            Memory<byte>[] decoded = [.. absent.Select(_ => request.Allocate(shards[0].Data.Length))];
            backend
                .Code.GetDecoder([.. shards.Select(static s => s.Shard)], absent)
                .Apply([.. shards.Select(static s => s.Data)], decoded);
            shards.AddRange(absent.Select((shard, i) => (shard, _decodedRanges!, (ReadOnlyMemory<byte>)decoded[i])));
        }

        ReadOnlyMemory<byte> GetData(ShardRange wanted) =>
            shards.Where(s => s.Shard == wanted.Shard).Select(s => Slice(s.Ranges, s.Data, wanted.Range)).First();
        foreach (
            ShardRange range in request.Sink is not null && reads is [{ IsForDecoding: true }, ..] ? request.Ranges : []
        )
        {
            request.Sink!(range, GetData(range).Span);
        }

        // Where k shards are empty or unchanged, all are. Their union therefore includes the extents of any other
        // shard.
        List<ByteRange> GetExtents(int query, int shard) =>
            ByteRange.Merge(
                reads
                    .Where(r => r.Shard == shard || absent.Contains(shard))
                    .SelectMany(r => r.Reply!.Extents[query])
                    .Select(static r => new ByteRange(r.From, r.To))
            );
        Finish(
            new GatherResult(
                null,
                request.Sink is null ? [.. request.Ranges.Select(GetData)] : [],
                [.. request.Queries.Select((_, query) => Array.ConvertAll(_wanted, shard => GetExtents(query, shard)))]
            )
        );
    }

    private void Finish(GatherResult result)
    {
        IsDone = true;
        callback(result);
    }

    private sealed record Read(
        PeerId Copy,
        ShardRead Message,
        List<ByteRange> Ranges,
        bool IsForDecoding,
        long StartedAtMs
    )
    {
        public int Shard => Copy.Shard.Value;

        public long SentAtMs { get; set; }

        public ShardReadReply? Reply { get; set; }
    }
}
