using System.Text;

namespace Cairn.Buckets.Catalog;

/// <summary>Commits transactions to the catalog, each together with its entry in the <see cref="CatalogLog"/>.</summary>
/// <remarks>
/// All transactions compete for the next sequence number, but a stream of them must not delay the removal of an access
/// key. So those of one process take turns, and a number only has to exceed the head's. A process that has been
/// overtaken skips twice as many numbers as before, which lets it win against those that have just won.
/// </remarks>
internal sealed class CatalogWriter(PoolContext pool, BucketOptions options)
{
    /// <summary>Skipped numbers shorten the log, which then still covers 15 transactions.</summary>
    private const int MaxLeap = 64;

    /// <summary>Commits would need centuries to reach this number.</summary>
    private const long MaxGenuineSequence = 1L << 52;

    private Task _lastTurn = Task.CompletedTask;

    /// <returns>False if an entry that the transaction has read may have changed.</returns>
    public async Task<bool> TryCommitAsync(CatalogTransaction transaction, CancellationToken token)
    {
        TaskCompletionSource turn = new();
        Task previousTurn = Interlocked.Exchange(ref _lastTurn, turn.Task);
        try
        {
            await previousTurn;
            return await TryCommitInTurnAsync(transaction, token);
        }
        finally
        {
            turn.SetResult();
        }
    }

    /// <summary>Removes the log. After the next commit, all mirrors are rebuilt and all caches are discarded.</summary>
    public async Task ClearLogAsync(CancellationToken token)
    {
        await pool.RemoveOmapRangeAsync(S3Catalog.ObjectName, CatalogLog.Start, CatalogLog.End, token);

        // A forged head could make the sequence numbers run out after the lockout.
        if (GetSequence(await ReadHeadAsync(token)) > MaxGenuineSequence)
        {
            await pool.RemoveOmapKeysAsync(S3Catalog.ObjectName, [CatalogLog.Head], token);
        }
    }

    private static ObjectOperation CreateLoggedCommit(
        CatalogTransaction transaction,
        ReadOnlyMemory<byte> rawHead,
        string position
    )
    {
        string head = CatalogLog.ParseHead(rawHead);
        long sequence = CatalogLog.GetSequence(position);

        // A damaged head has no place in the order, so it is only replaced.
        ObjectOperation commit = new ObjectOperation().AssertExists();
        bool isHeadDamaged = head.Length != rawHead.Length;
        if (isHeadDamaged)
        {
            commit.CompareOmap(CatalogLog.Head, ValueComparison.Equal, rawHead);
        }
        else
        {
            byte[] bound = Encoding.ASCII.GetBytes(CatalogLog.FormatSequence(sequence));
            commit.CompareOmap(CatalogLog.Head, ValueComparison.Less, bound);
        }

        transaction.AddTo(commit);

        CatalogLogRecord record = new() { Names = { transaction.ChangedNames } };
        commit.SetOmap([CreateHead(position), new(CatalogLog.Start + position, record.ToByteArray())]);
        if (sequence > CatalogLog.Length)
        {
            // The commit that wrote the head has removed everything before this range.
            long first = Math.Max(0, CatalogLog.GetSequence(head) - CatalogLog.Length);
            string from = CatalogLog.Start + CatalogLog.FormatSequence(first);
            string to = CatalogLog.Start + CatalogLog.FormatSequence(sequence - CatalogLog.Length);
            commit.RemoveOmapRange(from, to);
        }

        return commit;
    }

    /// <summary>
    /// Creates a commit that removes the log instead of adding to it. Its comparison proves to a full OSD that the head
    /// does not grow, so it is accepted whenever the transaction itself shrinks the catalog.
    /// </summary>
    private static ObjectOperation CreateUnloggedCommit(
        CatalogTransaction transaction,
        ReadOnlyMemory<byte> rawHead,
        string position
    )
    {
        ObjectOperation commit = new ObjectOperation()
            .AssertExists()
            .CompareOmap(CatalogLog.Head, ValueComparison.Equal, rawHead);
        transaction.AddTo(commit);
        return commit.SetOmap([CreateHead(position)]).RemoveOmapRange(CatalogLog.Start, CatalogLog.End);
    }

    private static KeyValuePair<string, ReadOnlyMemory<byte>> CreateHead(string position) =>
        new(CatalogLog.Head, Encoding.ASCII.GetBytes(position));

    private static long GetSequence(ReadOnlyMemory<byte> rawHead) =>
        CatalogLog.GetSequence(CatalogLog.ParseHead(rawHead));

    private async Task<bool> TryCommitInTurnAsync(CatalogTransaction transaction, CancellationToken token)
    {
        ReadOnlyMemory<byte> rawHead = await ReadHeadAsync(token);
        int leap = 1;
        while (true)
        {
            long sequence = GetSequence(rawHead) + leap;
            try
            {
                await CommitAsync(transaction, rawHead, CatalogLog.FormatPosition(sequence, options.NewId()), token);
                return true;
            }
            catch (ConditionFailedException)
            {
                // The new head shows which of the comparisons has failed.
                rawHead = await ReadHeadAsync(token);
            }

            bool wasOvertaken = GetSequence(rawHead) >= sequence;
            if (!wasOvertaken)
            {
                return false;
            }

            leap = Math.Min(2 * leap, MaxLeap);
        }
    }

    private async Task CommitAsync(
        CatalogTransaction transaction,
        ReadOnlyMemory<byte> rawHead,
        string position,
        CancellationToken token
    )
    {
        try
        {
            await pool.OperateAsync(S3Catalog.ObjectName, CreateLoggedCommit(transaction, rawHead, position), token);
        }
        catch (NoSpaceException)
        {
            await pool.OperateAsync(S3Catalog.ObjectName, CreateUnloggedCommit(transaction, rawHead, position), token);
        }
    }

    private async Task<ReadOnlyMemory<byte>> ReadHeadAsync(CancellationToken token)
    {
        OperationResult result = await pool.OperateAsync(S3Catalog.ObjectName, CatalogLog.CreateHeadRead(), token);
        return CatalogLog.GetRawHead(result);
    }
}
