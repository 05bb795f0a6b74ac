using Cairn.Common;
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
/// <param name="IsRecovery">
/// Whether the data is needed to rebuild a shard. The reads are then charged to recovery instead of to a client.
/// </param>
internal sealed record GatherRequest(
    ObjectId State,
    Eversion Version,
    IReadOnlyList<ShardRange> Ranges,
    IReadOnlyList<ExtentQuery> Queries,
    bool IsRecovery = false
)
{
    /// <summary>Whether lost blocks are listed in the result instead of failing the request.</summary>
    public bool MayOmitLostBlocks { get; init; }

    /// <summary>Provides the buffers for the result.</summary>
    public Func<int, Memory<byte>> Allocate { get; init; } =
        static length => GC.AllocateUninitializedArray<byte>(length);

    /// <summary>
    /// If this is set, it receives each range at least once, and the result contains no data. That saves a copy unless
    /// the data is decoded.
    /// </summary>
    public ShardedRead? Sink { get; init; }
}

/// <summary>What the shards have provided for a <see cref="GatherRequest"/>.</summary>
/// <param name="Error">Why the gather failed, or null on success.</param>
/// <param name="Data">The content of each range.</param>
/// <param name="Extents">For each query and each data shard, ranges that include the shard's extents.</param>
internal sealed record GatherResult(string? Error, ReadOnlyMemory<byte>[] Data, List<ByteRange>[][] Extents)
{
    /// <summary>The parts of the ranges that no OSD can provide any more. The data has only padding there.</summary>
    public IReadOnlyList<ByteRange> Lost { get; init; } = [];
}

/// <summary>
/// One attempt of a <see cref="GatherOp"/>. It reads exactly the requested ranges from their shards. If one of those is
/// missing, fails or is slow, it reads the same offsets from any k shards and decodes. Whichever completes first
/// provides the result.
/// </summary>
/// <remarks>
/// Only the copies in <paramref name="candidates"/> are read, and earlier ones are preferred. A copy that fails is
/// removed from that list, and its error is added to <paramref name="failures"/>.
/// </remarks>
internal sealed class ShardGather(
    ErasureBackend backend,
    PgContext pg,
    GatherRequest request,
    List<PeerId> candidates,
    Dictionary<PeerId, string> failures,
    GatherOp owner
)
{
    /// <summary>
    /// A shard that has not replied after this long is replaced by another, if the <see cref="HedgeBudget"/> allows it.
    /// Hard disks under load take tens of milliseconds.
    /// </summary>
    private const long HedgeMs = 100;

    /// <summary>After this long a shard is replaced regardless of the budget, and also for recovery.</summary>
    private const long UnbudgetedHedgeMs = 5000;

    /// <summary>The reads that were sent and have not failed, with or without a reply.</summary>
    [Borrows(Until.RequestEnds)]
    private readonly List<Read> _reads = [];

    private readonly int[] _wantedShards = ListWantedShards(request, backend.DataShards);

    /// <summary>The ranges that each read for decoding covers: the union of all requested ranges.</summary>
    private List<ByteRange>? _decodedRanges;

    /// <summary>The slow read for which the budget has granted a hedge, or null.</summary>
    [Borrows(Until.RequestEnds)]
    private Read? _hedgedRead;

    private Phase _phase = Phase.ReadingDirectly;

    private enum Phase
    {
        /// <summary>Only the shards that hold the requested ranges have been asked.</summary>
        ReadingDirectly,

        /// <summary>Any k shards are being read for decoding. The direct reads may still complete first.</summary>
        ReadingForDecoding,

        Done,
    }

    public bool IsDone => _phase == Phase.Done;

    /// <summary>
    /// Sends the first reads. The gather never ends within this call: with too few candidates, it fails on the next
    /// tick.
    /// </summary>
    public void Start()
    {
        backend.Reader.HedgeBudget.RecordRead();
        if (CanReadDirectly() && !CanAvoidSlowDisk())
        {
            RequestDirectly();
        }
        else
        {
            RequestForDecoding();
        }
    }

    /// <summary>
    /// Follows up on each shard read that has no reply yet, and then continues the gather, which collects an object's
    /// data from the OSDs that hold its shards.
    /// </summary>
    public void OnTick()
    {
        List<Read> unanswered = _reads.FindAll(static r => r.Reply is null);
        foreach (Read read in unanswered)
        {
            if (IsUnreachable(read.Copy))
            {
                Abandon(read);
            }
            else if (MayBeLost(read))
            {
                Resend(read);
            }
            else
            {
                // This requests another tick for the time at which the read will count as slow.
                WakeWhenSlow(read);
            }
        }

        // This asks other shards in place of those whose reads are slow or were abandoned.
        Advance();
    }

    /// <summary>
    /// Records a shard's data or its failure, and continues the gather. A late or duplicate reply is ignored.
    /// </summary>
    public void OnReply(ShardReadReply reply)
    {
        if (IsDone)
        {
            return;
        }

        Read? read = _reads.Find(r => r.Message.Sequence == reply.Sequence && r.Reply is null);
        if (read is null)
        {
            return;
        }

        int expectedBytes = read.Ranges.Sum(static r => r.Length);
        if (reply.Error.Length > 0)
        {
            owner.OnReadFailed(read.Copy, reply);
            RecordFailure(read.Copy, reply.Error);
        }
        else if (reply.Data.Length != expectedBytes || reply.Extents.Count != request.Queries.Count)
        {
            RecordFailure(read.Copy, $"{read.Copy} sent an incomplete reply");
        }
        else
        {
            RecordReply(read, reply);
        }

        Advance();
    }

    /// <summary>Extents are listed on every data shard. Data is read only from the shards that hold it.</summary>
    private static int[] ListWantedShards(GatherRequest request, int dataShards)
    {
        if (request.Queries.Count > 0)
        {
            return [.. Enumerable.Range(0, dataShards)];
        }

        return [.. request.Ranges.Select(static r => r.Shard).Distinct()];
    }

    private bool CanReadDirectly() => Array.TrueForAll(_wantedShards, HasCandidate);

    /// <summary>Asks the best copy of each wanted shard that has no direct read, or whose read has failed.</summary>
    private void RequestDirectly()
    {
        foreach (int shard in _wantedShards)
        {
            if (_reads.Exists(r => r.Shard == shard && !r.IsForDecoding))
            {
                continue;
            }

            PeerId copy = candidates.Find(c => c.Shard.Value == shard);
            List<ByteRange> ranges = [.. request.Ranges.Where(r => r.Shard == shard).Select(static r => r.Range)];
            Send(copy, ranges, isForDecoding: false);
        }
    }

    private bool HasCandidate(int shard) => candidates.Exists(copy => copy.Shard.Value == shard);

    /// <summary>Whether a wanted shard is on a slow disk, and can be decoded from shards that are not.</summary>
    private bool CanAvoidSlowDisk()
    {
        bool isAnyWantedShardSlow = candidates.Exists(c => IsOnSlowDisk(c) && _wantedShards.Contains(c.Shard.Value));
        return isAnyWantedShardSlow && backend.Locator.HasEnoughShards(candidates.FindAll(c => !IsOnSlowDisk(c)));
    }

    private bool IsOnSlowDisk(PeerId copy) => pg.Map.IsSlow(copy.Osd);

    /// <summary>
    /// Whether a copy has left the peer table, as it does when its OSD goes down. That happens during a gather only to
    /// a stray (a copy outside the acting set), because the loss of a member ends the interval.
    /// </summary>
    private bool IsUnreachable(PeerId copy) => copy != pg.Whoami && !pg.Peers.Contains(copy);

    /// <summary>Stops waiting for a read, and does not ask its copy again.</summary>
    private void Abandon(Read read)
    {
        _reads.Remove(read);
        candidates.Remove(read.Copy);
    }

    private bool MayBeLost(Read read) => pg.NowMs - read.LastSentAtMs >= pg.Options.ResendMs;

    private void Resend(Read read)
    {
        read.LastSentAtMs = pg.NowMs;
        backend.Reader.SendRead(read.Copy, read.Message, this);
    }

    /// <summary>
    /// Requests a tick for the time at which a read may become slow. Only the PG's earliest request for a tick is kept,
    /// so each tick must repeat this one.
    /// </summary>
    private void WakeWhenSlow(Read read)
    {
        long slowAtMs = read.FirstSentAtMs + HedgeMs;
        if (pg.NowMs < slowAtMs)
        {
            pg.WakeAt(slowAtMs);
        }
    }

    private void RecordFailure(PeerId copy, string error)
    {
        failures[copy] = error;
        _reads.RemoveAll(r => r.Copy == copy);
        candidates.Remove(copy);
    }

    /// <summary>
    /// Marks a read as answered. The reply's buffer is valid only during this call, so its data is either copied for
    /// later, or written to the request's final destination (its sink) now.
    /// </summary>
    private void RecordReply(Read read, ShardReadReply reply)
    {
        // Without a sink, the data is returned later in the gather's result. Data for decoding is needed later too.
        if (request.Sink is null || read.IsForDecoding)
        {
            Memory<byte> data = request.Allocate(reply.Data.Length);
            reply.Data.CopyTo(data);
            read.Reply = reply with { Data = data };
            return;
        }

        // The request lists the wanted ranges of all shards. Scatter copies those of this shard to their places in the
        // sink.
        ShardData received = new(read.Shard, read.Ranges, reply.Data);
        foreach (ShardRange range in request.Ranges)
        {
            if (range.Shard == read.Shard)
            {
                request.Sink.Scatter(range, received.Slice(range.Range).Span);
            }
        }

        read.Reply = reply with { Data = default };
    }

    /// <summary>
    /// Ends the gather if the replies suffice or no longer can, and asks further shards if needed. A direct read
    /// fetches a wanted shard itself. A read for decoding fetches one of any k (<c>DataShards</c>) shards, from which
    /// all others can be computed.
    /// </summary>
    private void Advance()
    {
        // While a shard moves, it has a second copy, which may be intact where the first is not.
        if (failures.Count > 0 && CanReadDirectly())
        {
            RequestDirectly();
        }

        // If every wanted shard has answered its direct read, nothing needs to be decoded.
        List<Read> directReads = _reads.FindAll(static r => !r.IsForDecoding);
        int directReplies = directReads.Count(static r => r.Reply is not null);
        if (directReplies == _wantedShards.Length)
        {
            Complete(directReads);
            return;
        }

        // Otherwise any k different shards suffice to decode the wanted ones.
        List<Read> decodingSources = ListAnsweredReadsForDecoding();
        if (decodingSources.Count >= backend.DataShards)
        {
            RefundHedgeIfFaster();
            Complete(decodingSources[..backend.DataShards]);
            return;
        }

        // A missing copy gets no read, and a failed read is removed from _reads. Only decoding can then provide the
        // shard.
        bool mustDecode = directReads.Count < _wantedShards.Length;
        if (mustDecode && !backend.Locator.HasEnoughShards(candidates))
        {
            string reasons = string.Concat(failures.Values.Select(static error => $"; {error}"));
            Finish(new GatherResult($"fewer than {backend.DataShards} shards are readable{reasons}", [], []));
            return;
        }

        RequestHedgeIfSlow();

        // A slow direct read keeps running, but decoding is tried alongside it in case that finishes first.
        if (mustDecode || directReads.Exists(IsSlow))
        {
            RequestForDecoding();
        }
    }

    /// <summary>Lists the reads for decoding that have a reply, at most one for each shard.</summary>
    private List<Read> ListAnsweredReadsForDecoding() =>
        _reads.Where(static r => r.IsForDecoding && r.Reply is not null).DistinctBy(static r => r.Shard).ToList();

    /// <summary>Asks the budget for a hedge once a client's read has waited for a shard for too long.</summary>
    private void RequestHedgeIfSlow()
    {
        if (request.IsRecovery || _hedgedRead is not null)
        {
            return;
        }

        Read? waiting = _reads.Find(read => HasWaited(read, HedgeMs));
        if (waiting is not null && backend.Reader.HedgeBudget.TrySpend())
        {
            _hedgedRead = waiting;
        }
    }

    /// <summary>Returns the cost of the hedge if it has helped, and lets the gathers that lack a budget try again.</summary>
    private void RefundHedgeIfFaster()
    {
        bool wasFaster = _hedgedRead is { Reply: null };
        if (wasFaster)
        {
            backend.Reader.HedgeBudget.Refund();
            pg.WakeAt(pg.NowMs);
        }
    }

    private bool IsSlow(Read read) => HasWaited(read, _hedgedRead is null ? UnbudgetedHedgeMs : HedgeMs);

    private bool HasWaited(Read read, long limitMs) => read.Reply is null && pg.NowMs - read.FirstSentAtMs >= limitMs;

    /// <summary>
    /// Sends reads for decoding until enough different shards are covered, or no candidate OSD is left. A shard is
    /// covered if an OSD that holds a copy of it has been sent such a read, and that read is not slow.
    /// </summary>
    private void RequestForDecoding()
    {
        if (_phase == Phase.ReadingDirectly)
        {
            // This sets _decodedRanges, the ranges that decoding needs from every shard.
            StartDecodingPhase();
        }

        foreach (PeerId copy in RankCandidates())
        {
            if (CountCoveredShards() >= backend.DataShards)
            {
                return;
            }

            if (WouldCoverAnotherShard(copy))
            {
                Invariant.Require(_decodedRanges is not null, "the ranges to decode must be chosen first");
                Send(copy, _decodedRanges, isForDecoding: true);
            }
        }
    }

    /// <summary>Decoding needs the same offsets from every shard, so the requested ranges become one list.</summary>
    private void StartDecodingPhase()
    {
        _phase = Phase.ReadingForDecoding;
        _decodedRanges = ByteRange.Merge(request.Ranges.Select(static r => r.Range));
    }

    private int CountCoveredShards() => Enumerable.Range(0, pg.Pool.Size).Count(IsCovered);

    /// <summary>Whether the copy's shard is not covered, and the copy has not been asked already.</summary>
    private bool WouldCoverAnotherShard(PeerId copy) => !IsCovered(copy.Shard.Value) && !HasReadForDecoding(copy);

    /// <summary>
    /// Lists the candidates, best first. Slow copies come last. Among the others, strays come last, and the wanted
    /// shards come first.
    /// </summary>
    private List<PeerId> RankCandidates()
    {
        return candidates
            .OrderBy(HasSlowRead)
            .ThenBy(IsOnSlowDisk)
            .ThenBy(IsStray)
            .ThenByDescending(copy => _wantedShards.Contains(copy.Shard.Value))
            .ToList();
    }

    private bool IsStray(PeerId copy) => copy != pg.Whoami && !pg.Replicas.Contains(copy);

    private bool HasSlowRead(PeerId copy) => _reads.Exists(r => r.Copy == copy && IsSlow(r));

    private bool HasReadForDecoding(PeerId copy) => _reads.Exists(r => r.IsForDecoding && r.Copy == copy);

    /// <summary>Whether the shard has a read for decoding that is answered or not yet slow.</summary>
    private bool IsCovered(int shard) => _reads.Exists(r => r.IsForDecoding && r.Shard == shard && !IsSlow(r));

    /// <summary>
    /// Asks a copy (an OSD that holds a shard) for ranges of its shard, either as wanted data or as input for decoding
    /// other shards. It also schedules the tick that checks whether the read is slow.
    /// </summary>
    private void Send(PeerId copy, List<ByteRange> ranges, bool isForDecoding)
    {
        ulong sequence = backend.Reader.NextSequence();
        List<DataRange> dataRanges = ranges.ConvertAll(static r => new DataRange(r.From, r.To));
        ShardRead message = new(
            sequence,
            request.State,
            request.Version,
            dataRanges,
            request.Queries,
            request.IsRecovery
        )
        {
            Pg = pg.Id,
            Epoch = pg.Map.Epoch,
        };

        Read read = new(copy, message, ranges, isForDecoding, FirstSentAtMs: pg.NowMs) { LastSentAtMs = pg.NowMs };
        _reads.Add(read);
        backend.Reader.SendRead(copy, message, this);
        pg.WakeAt(pg.NowMs + HedgeMs);
    }

    /// <summary>Builds the result from answered reads: either all direct ones, or k reads for decoding.</summary>
    private void Complete(List<Read> reads)
    {
        // Wanted shards that were not read are decoded from the others, unless the request only lists extents.
        List<ShardData> shards = reads.ConvertAll(static r => new ShardData(r.Shard, r.Ranges, r.Reply!.Data));
        int[] absentShards = Array.FindAll(_wantedShards, shard => !reads.Exists(r => r.Shard == shard));
        if (absentShards.Length > 0 && request.Ranges.Count > 0)
        {
            AddDecodedShards(shards, absentShards);
        }

        ReadOnlyMemory<byte>[] data = DeliverData(reads, shards);

        List<ByteRange>[][] extents = [.. request.Queries.Select((_, query) => MergeExtents(reads, query))];
        Finish(new GatherResult(Error: null, data, extents));
    }

    /// <summary>
    /// Returns the data of each requested range. If the request has a sink, the data goes there instead, and the result
    /// is empty.
    /// </summary>
    private ReadOnlyMemory<byte>[] DeliverData(List<Read> reads, List<ShardData> shards)
    {
        if (request.Sink is null)
        {
            return GetRequestedRanges(shards);
        }

        // Only direct reads were passed to the sink when they arrived.
        if (reads.Exists(static r => r.IsForDecoding))
        {
            foreach (ShardRange range in request.Ranges)
            {
                request.Sink.Scatter(range, GetData(shards, range).Span);
            }
        }

        return [];
    }

    private ReadOnlyMemory<byte>[] GetRequestedRanges(List<ShardData> shards)
    {
        var data = new ReadOnlyMemory<byte>[request.Ranges.Count];
        for (int i = 0; i < data.Length; i++)
        {
            data[i] = GetData(shards, request.Ranges[i]);
        }

        return data;
    }

    /// <summary>Decodes the absent shards from the k shards in the list, and appends them to it.</summary>
    private void AddDecodedShards(List<ShardData> shards, int[] absentShards)
    {
        RequireDecodable(shards);
        Invariant.Require(_decodedRanges is not null, "the ranges to decode must be chosen before they are decoded");

        var decoded = new Memory<byte>[absentShards.Length];
        for (int i = 0; i < decoded.Length; i++)
        {
            decoded[i] = request.Allocate(shards[0].Data.Length);
        }

        int[] sourceShards = [.. shards.Select(static s => s.Shard)];
        ReadOnlyMemory<byte>[] sourceData = [.. shards.Select(static s => s.Data)];
        CodingMatrix decoder = backend.Code.GetDecoder(sourceShards, absentShards);
        decoder.Apply(sourceData, decoded);

        for (int i = 0; i < decoded.Length; i++)
        {
            shards.Add(new ShardData(absentShards[i], _decodedRanges, decoded[i]));
        }
    }

    /// <summary>Requires exactly k shards, all of which were read at the offsets that are decoded.</summary>
    private void RequireDecodable(List<ShardData> shards)
    {
        Invariant.Require(
            shards.Count == backend.DataShards,
            $"{request.State} must be decoded from exactly {backend.DataShards} shards, not {shards.Count}"
        );
        foreach (ShardData source in shards)
        {
            Invariant.Require(
                source.Ranges == _decodedRanges,
                $"shard {source.Shard} of {request.State} must be read at the offsets that are decoded"
            );
        }
    }

    private static ReadOnlyMemory<byte> GetData(List<ShardData> shards, ShardRange wanted) =>
        shards.First(s => s.Shard == wanted.Shard).Slice(wanted.Range);

    /// <summary>Returns the answer to one query for each wanted shard.</summary>
    private List<ByteRange>[] MergeExtents(List<Read> reads, int query)
    {
        var extents = new List<ByteRange>[_wantedShards.Length];
        for (int i = 0; i < extents.Length; i++)
        {
            int shard = _wantedShards[i];
            List<Read> sources = reads.FindAll(r => r.Shard == shard);
            if (sources.Count == 0)
            {
                // Where k shards are empty or unchanged, all are. The union of their extents therefore includes the
                // extents of a shard that was not read.
                sources = reads;
            }

            IEnumerable<DataRange> ranges = sources.SelectMany(r => r.Reply!.Extents[query]);
            extents[i] = ByteRange.Merge(ranges.Select(static r => new ByteRange(r.From, r.To)));
        }

        return extents;
    }

    private void Finish(GatherResult result)
    {
        Invariant.Require(!IsDone, $"an attempt to read {request.State} must end only once");

        _phase = Phase.Done;
        backend.Reader.Remove(this);
        owner.OnAttemptFinished(result);
    }

    /// <summary>The content of some ranges of a shard, concatenated in order.</summary>
    private readonly record struct ShardData(int Shard, List<ByteRange> Ranges, ReadOnlyMemory<byte> Data)
    {
        /// <summary>Returns the content of a range, which must be within one of <see cref="Ranges"/>.</summary>
        public ReadOnlyMemory<byte> Slice(ByteRange wanted)
        {
            ByteRange before = new(0, wanted.From);
            int offset = 0;
            foreach (ByteRange range in Ranges)
            {
                offset += range.Intersect(before).Length;
            }

            return Data.Slice(offset, wanted.Length);
        }
    }

    /// <summary>A request to one copy, and its reply once that has arrived.</summary>
    private sealed record Read(
        PeerId Copy,
        ShardRead Message,
        List<ByteRange> Ranges,
        bool IsForDecoding,
        long FirstSentAtMs
    )
    {
        public int Shard => Copy.Shard.Value;

        public long LastSentAtMs { get; set; }

        public ShardReadReply? Reply { get; set; }
    }
}
