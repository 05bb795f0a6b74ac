using System.Collections;
using System.Runtime.CompilerServices;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Messaging;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;

namespace Cairn.Client.Objecter;

/// <summary>
/// Sends a query to every PG of a pool. A pool has no central index of its objects, so only the PGs know them.
/// </summary>
internal sealed class PoolScanner(
    OsdObjecter objecter,
    PoolHandle pool,
    string nspace,
    ulong snapshot,
    Epoch startEpoch
)
{
    /// <summary>
    /// The number of PGs that are asked for their usage at a time, which bounds the replies in memory.
    /// </summary>
    private const int UsageConcurrency = 64;

    /// <summary>Lists objects PG by PG, one page at a time.</summary>
    /// <param name="createStep">Creates the step that requests the page after a given object.</param>
    public async IAsyncEnumerable<ObjectId> ListAsync(
        ListPosition position,
        Func<ObjectId?, ObjectOp> createStep,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        while (!position.IsAtEnd)
        {
            PgId pg = position.GetPg(GetPool());
            ObjectOp step = createStep(position.GetCursor(pool.Id));
            StepResult page = await ListPageAsync(pg, step, cancellationToken).NoContext();
            foreach (ObjectId found in page.Objects.TakeWhile(id => id.SortHash < position.To))
            {
                yield return found;
            }

            position = position.Advance(page, pg, GetPool());
        }
    }

    /// <summary>Lists the pool's intents. One that moves to another PG in the meantime may be skipped.</summary>
    public async IAsyncEnumerable<ObjectId> ListIntentsAsync(
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        for (uint seed = 0; seed < GetPool().PgNum; seed++)
        {
            PgId pg = new(pool.Id, seed);
            StepResult? page = null;
            do
            {
                ListIntentsOp step = new(page?.ListedTo);
                page = await ListPageAsync(pg, step, cancellationToken).NoContext();
                foreach (ObjectId found in page.Objects)
                {
                    yield return found;
                }
            } while (page.More);
        }
    }

    /// <summary>Asks every placement group (PG) of the pool which of these objects exist in the namespace.</summary>
    /// <remarks>
    /// The query is also a barrier against a previous writer. A PG replies only once it has this client's map, and so
    /// rejects the writers that this map forbids. They therefore cannot create an object after the reply, which is
    /// durable. Every PG is asked for this reason, even if none of the names belongs to it.
    /// </remarks>
    /// <param name="timeout">
    /// How long to wait for a PG. If it does not reply, its objects are reported as existing.
    /// </param>
    /// <returns>
    /// One bit for each name, which is set if the object may exist, and whether any PG did not reply in time.
    /// </returns>
    public async Task<(BitArray MayExist, bool TimedOut)> FindObjectsAsync(
        IReadOnlyList<string> names,
        TimeSpan timeout,
        CancellationToken cancellationToken
    )
    {
        while (true)
        {
            using TimeoutSource deadline = new(timeout, objecter.Time, cancellationToken);
            OsdMap map = objecter.Map!;
            PgId[] pgs = [.. TakeoverProtocol.GetBarrierPgs(map, pool.Id)];

            // Each object is assumed to exist. Each PG's query clears the bits of those that the PG does not have.
            var mayExist = new BitArray(names.Count, defaultValue: true);
            ILookup<PgId, int> indexesByPg = GroupIndexesByPg(map, names, poolExists: pgs.Length > 0);

            bool timedOut = false;
            try
            {
                IEnumerable<Task> queries = pgs.Select(pg =>
                    FindInPgAsync(pg, names, [.. indexesByPg[pg]], mayExist, deadline.Token)
                );
                await Task.WhenAll(queries).NoContext();
            }
            catch (OperationCanceledException) when (deadline.IsCancellationRequested)
            {
                // The caller's cancellation is thrown, whereas the timeout is only reported.
                cancellationToken.ThrowIfCancellationRequested();
                timedOut = true;
            }

            // If PGs have split meanwhile, an object that moved may be missing from all replies, so the query is
            // repeated.
            bool isPgCountUnchanged = GetPool().PgNum == pgs.Length;
            if (isPgCountUnchanged)
            {
                return (mayExist, timedOut);
            }
        }
    }

    /// <summary>Adds up the counts of allocated bytes of all PGs.</summary>
    /// <param name="isWanted">Selects the counts to keep. Other clients may have created any number of them.</param>
    /// <returns>Null if a PG does not know its counts, or has not replied in time.</returns>
    public async Task<Dictionary<UsageKey, long>?> SumUsageAsync(
        UsageQuery query,
        Func<UsageKey, bool> isWanted,
        TimeSpan timeout,
        CancellationToken cancellationToken
    )
    {
        using TimeoutSource deadline = new(timeout, objecter.Time, cancellationToken);
        try
        {
            // If PGs split meanwhile, the objects that moved may be missing from all replies, so the query is repeated.
            UsageSum sum;
            do
            {
                sum = new UsageSum(GetPool().PgNum, isWanted);
                await AddUsageOfAllPgsAsync(query, sum, deadline.Token).NoContext();
            } while (GetPool().PgNum != sum.PgNum);

            return sum.IsKnown ? sum.Bytes : null;
        }
        catch (OperationCanceledException) when (deadline.IsCancellationRequested)
        {
            // The caller's cancellation is thrown, whereas the timeout is only reported.
            cancellationToken.ThrowIfCancellationRequested();
            return null;
        }
    }

    private async Task AddUsageOfAllPgsAsync(UsageQuery query, UsageSum sum, CancellationToken cancellationToken)
    {
        foreach (int[] seeds in Enumerable.Range(0, (int)sum.PgNum).Chunk(UsageConcurrency))
        {
            IEnumerable<Task> queries = seeds.Select(seed =>
                AddUsageOfPgAsync(new PgId(pool.Id, (uint)seed), query, sum, cancellationToken)
            );
            await Task.WhenAll(queries).NoContext();
        }
    }

    private async Task AddUsageOfPgAsync(PgId pg, UsageQuery query, UsageSum sum, CancellationToken cancellationToken)
    {
        while (sum.IsKnown)
        {
            using OpResponse response = await SubmitToPgAsync(pg, new ListUsageOp(query), cancellationToken)
                .NoContext();
            StepResult page = response.Reply.Results[0];
            List<UsageEntry>? entries = ListUsageOp.ParseResult(page);
            sum.Add(entries);
            if (entries is null || !page.More)
            {
                return;
            }

            query = query with { After = entries[^1].Key };
        }
    }

    /// <summary>Groups the indexes of the names by the PG that stores each object.</summary>
    private ILookup<PgId, int> GroupIndexesByPg(OsdMap map, IReadOnlyList<string> names, bool poolExists)
    {
        // If the pool has been removed, the names cannot be mapped.
        int mappedNames = poolExists ? names.Count : 0;
        return Enumerable.Range(0, mappedNames).ToLookup(i => map.ObjectToPg(pool.Id, nspace, names[i]));
    }

    /// <summary>Queries one PG in batches, and records its answers in <paramref name="exists"/>.</summary>
    /// <param name="indexes">Indexes into <paramref name="names"/>. The PG is queried even if there are none.</param>
    private async Task FindInPgAsync(
        PgId pg,
        IReadOnlyList<string> names,
        int[] indexes,
        BitArray exists,
        CancellationToken cancellationToken
    )
    {
        int start = 0;
        do
        {
            int end = Math.Min(start + FindObjectsOp.MaxObjectNames, indexes.Length);
            int[] batch = indexes[start..end];
            FindObjectsOp query = new(nspace, [.. batch.Select(i => names[i])]) { Snapshot = snapshot };
            using OpResponse response = await SubmitToPgAsync(pg, query, cancellationToken).NoContext();

            RecordAnswers(response.Reply.Results[0].Data.Span, batch, exists);
            start = end;
        } while (start < indexes.Length);
    }

    /// <summary>Copies a reply's bits, one for each name of the batch, to the indexes of those names.</summary>
    private static void RecordAnswers(ReadOnlySpan<byte> bits, int[] batch, BitArray exists)
    {
        // The result is locked because all PGs write to it concurrently.
        lock (exists)
        {
            for (int i = 0; i < batch.Length; i++)
            {
                exists[batch[i]] = IsBitSet(bits, i);
            }
        }
    }

    private static bool IsBitSet(ReadOnlySpan<byte> bits, int index) => (bits[index / 8] & (1 << (index % 8))) != 0;

    private async Task<StepResult> ListPageAsync(PgId pg, ObjectOp list, CancellationToken cancellationToken)
    {
        using OpResponse response = await SubmitToPgAsync(pg, list, cancellationToken).NoContext();
        return response.Reply.Results[0];
    }

    private ValueTask<OpResponse> SubmitToPgAsync(PgId pg, ObjectOp step, CancellationToken cancellationToken) =>
        objecter.SubmitAsync(pool, pg, [step], DescribeTarget, cancellationToken, startEpoch);

    private string DescribeTarget(PendingOp op) => $"pg {op.FixedPg} of pool '{pool.Name}'";

    private Pool GetPool() =>
        pool.Find(objecter.Map!) ?? throw new PoolNotFoundException($"pool '{pool.Name}' no longer exists");

    /// <summary>The sum of the pages that the PGs have returned so far. They may be added concurrently.</summary>
    private sealed class UsageSum(uint pgNum, Func<UsageKey, bool> isWanted)
    {
        private readonly Lock _lock = new();

        public uint PgNum => pgNum;

        public Dictionary<UsageKey, long> Bytes { get; } = [];

        public bool IsKnown { get; private set; } = true;

        /// <param name="entries">A page, or null if its PG does not know the counts.</param>
        public void Add(List<UsageEntry>? entries)
        {
            if (entries is null)
            {
                IsKnown = false;
                return;
            }

            lock (_lock)
            {
                foreach ((UsageKey key, long bytes) in entries.Where(entry => isWanted(entry.Key)))
                {
                    Bytes[key] = Bytes.GetValueOrDefault(key) + bytes;
                }
            }
        }
    }
}
