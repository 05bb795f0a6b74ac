using System.Collections;
using System.Runtime.CompilerServices;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Objecter;

/// <summary>Puts a question to every PG of a pool. No table of a pool's objects exists anywhere, so only the PGs know them.</summary>
internal sealed class PoolSweep(OsdObjecter objecter, long poolId, string poolName, string nspace, ulong snapshot)
{
    /// <summary>Lists objects PG by PG, one page at a time.</summary>
    /// <param name="ask">Makes the step that asks for the page after an object.</param>
    public async IAsyncEnumerable<ObjectId> ListAsync(
        Func<ObjectId?, ObjectOp> ask, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        // The number is read anew each time: the children of a split come behind their parents.
        for (uint seed = 0; seed < PgCount(); seed++)
        {
            ObjectId? after = null;
            bool more;
            do
            {
                StepResult page = await ListPageAsync(new PgId(poolId, seed), ask(after), cancellationToken).ConfigureAwait(false);
                foreach (ObjectId found in page.Objects)
                {
                    yield return found;
                    after = found;
                }

                more = page.More && (page.ListedTo is not null || page.Objects.Count > 0);
                after = page.ListedTo ?? after;
            }
            while (more);
        }
    }

    /// <summary>Asks every PG which of these objects of the namespace exist.</summary>
    /// <remarks>
    /// A PG that has answered has ended, or will refuse, whatever the client's map forbids at the time of the call. Its answer is durable.
    /// </remarks>
    public async Task<BitArray> FindObjectsAsync(IReadOnlyList<string> names, CancellationToken cancellationToken)
    {
        while (true)
        {
            OsdMap map = objecter.Map!;
            PgId[] pgs = [.. TakeOver.PgsToAnswer(map, poolId)];
            var exists = new BitArray(names.Count);
            ILookup<PgId, int> byPg = Enumerable.Range(0, pgs.Length > 0 ? names.Count : 0)
                .ToLookup(i => map.ObjectToPg(poolId, nspace, names[i]));
            await Task.WhenAll(pgs.Select(pg => FindInPgAsync(pg, names, [.. byPg[pg]], exists, cancellationToken))).ConfigureAwait(false);
            if (PgCount() == pgs.Length)
            {
                return exists;
            }

            // Some PGs split meanwhile. An object that moved may be in none of the answers.
        }
    }

    /// <param name="wanted">Places in <paramref name="names"/>. The PG is asked if there are none, too.</param>
    private async Task FindInPgAsync(
        PgId pg, IReadOnlyList<string> names, int[] wanted, BitArray exists, CancellationToken cancellationToken)
    {
        int at = 0;
        do
        {
            int[] some = wanted[at..Math.Min(at + FindObjectsOp.SoughtMax, wanted.Length)];
            using OpAnswer answer = await objecter.SubmitAsync(
                pg,
                [new FindObjectsOp(nspace, [.. some.Select(i => names[i])]) { Snapshot = snapshot }],
                op => $"PG {op.FixedPg} of pool '{poolName}'",
                cancellationToken).ConfigureAwait(false);
            ReadOnlyMemory<byte> bits = answer.Reply.Results[0].Data;
            lock (exists)
            {
                for (int i = 0; i < some.Length; i++)
                {
                    exists[some[i]] = (bits.Span[i / 8] & (1 << (i % 8))) != 0;
                }
            }

            at += some.Length;
        }
        while (at < wanted.Length);
    }

    private async Task<StepResult> ListPageAsync(PgId pg, ObjectOp list, CancellationToken cancellationToken)
    {
        using OpAnswer answer = await objecter.SubmitAsync(
            pg, [list], op => $"PG {op.FixedPg} of pool '{poolName}'", cancellationToken).ConfigureAwait(false);
        return answer.Reply.Results[0];
    }

    private uint PgCount() =>
        objecter.Map!.Pools.GetValueOrDefault(poolId)?.PgNum
            ?? throw new PoolNotFoundException($"pool '{poolName}' does not exist any more");
}
