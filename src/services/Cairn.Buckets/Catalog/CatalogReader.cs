namespace Cairn.Buckets.Catalog;

/// <summary>The result of one read of the catalog or of its mirrors.</summary>
/// <param name="Position">The output includes all changes up to this position in the <see cref="CatalogLog"/>.</param>
/// <param name="Version">The version of the catalog's object, or null if a mirror has answered.</param>
internal sealed record CatalogReading(string Position, ObjectVersion? Version, StepOutput Output);

/// <summary>
/// Reads the catalog, or its mirrors while the catalog does not answer. Either way, a read includes every change that was
/// acknowledged before it began.
/// </summary>
internal sealed class CatalogReader(CairnClient client, PoolContext pool, CatalogMirrors mirrors)
{
    private readonly PgOutages _outages = new(client, pool);

    /// <summary>Whether the catalog itself answers promptly, and has a given version. This is the cheapest read.</summary>
    public async ValueTask<bool> HasVersionAsync(ObjectVersion version)
    {
        if (_outages.IsDown(S3Catalog.ObjectName))
        {
            return false;
        }

        // After a failure, the caller's next read either fails too, or uses the mirrors.
        Task<ObjectInfo> stat = pool.StatAsync(S3Catalog.ObjectName);
        await _outages.EndsPromptlyAsync(S3Catalog.ObjectName, stat);
        return stat.IsCompletedSuccessfully && (await stat).Version == version;
    }

    /// <param name="addStep">Adds the one step whose output is returned.</param>
    /// <exception cref="ObjectNotFoundException">The catalog does not exist.</exception>
    public async Task<CatalogReading> ReadAsync(Action<ObjectOperation> addStep, CancellationToken token)
    {
        token.ThrowIfCancellationRequested();
        ObjectOperation read = CatalogLog.CreateHeadRead();
        addStep(read);

        // This read is not canceled, because it detects the end of an outage if it becomes overdue.
        Task<CatalogReading>? direct = null;
        if (!_outages.IsDown(S3Catalog.ObjectName))
        {
            direct = ReadCatalogAsync(read, CancellationToken.None);
            await _outages.EndsPromptlyAsync(S3Catalog.ObjectName, direct);
            if (HasAnswered(direct))
            {
                return await direct;
            }
        }

        using var race = CancellationTokenSource.CreateLinkedTokenSource(token);
        try
        {
            direct ??= ReadAfterOutageAsync(read, race.Token);
            return await ChooseAsync(direct, mirrors.TryReadAsync(read, race.Token)).WaitAsync(token);
        }
        finally
        {
            race.Cancel();
        }
    }

    /// <summary>Whether a read has ended with a result, or with an error that says something about the catalog.</summary>
    private static bool HasAnswered(Task read)
    {
        bool isUnavailable = read.Exception?.InnerException is CairnException { IsTransient: true };
        return read.IsCompleted && !isUnavailable;
    }

    /// <summary>Returns the first usable result. Without usable mirrors, that is whatever the catalog returns.</summary>
    private static async Task<CatalogReading> ChooseAsync(Task<CatalogReading> direct, Task<CatalogReading?> mirrored)
    {
        await Task.WhenAny((Task)direct, mirrored);
        if (HasAnswered(direct))
        {
            return await direct;
        }

        return await mirrored ?? await direct;
    }

    /// <summary>Reads the catalog once the overdue operation has ended, so that no reads pile up for a dead PG.</summary>
    private async Task<CatalogReading> ReadAfterOutageAsync(ObjectOperation read, CancellationToken token)
    {
        Task overdue = _outages.FindOverdue(S3Catalog.ObjectName) ?? Task.CompletedTask;
        await overdue.WaitAsync(token);
        return await ReadCatalogAsync(read, token);
    }

    private async Task<CatalogReading> ReadCatalogAsync(ObjectOperation read, CancellationToken token)
    {
        OperationResult result = await pool.OperateAsync(S3Catalog.ObjectName, read, token);
        string head = CatalogLog.ParseHead(CatalogLog.GetRawHead(result));
        return new CatalogReading(head, result.Version, result.Steps[^1]);
    }
}
