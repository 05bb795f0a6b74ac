using Cairn.Maps.Losses;

namespace Cairn.Backups;

/// <summary>
/// Runs a hook for one snapshot at a time in the whole cluster. Two backups of one guest, for example to two targets,
/// would otherwise thaw each other.
/// </summary>
/// <remarks>
/// The hook of a killed service outlives that service's lock. An omap entry therefore marks the hook as running, and a
/// successor that finds the mark waits until the old hook must have ended.
/// </remarks>
internal sealed class HookRunner(
    BackupCatalog catalog,
    PoolContext pool,
    string directory,
    string name,
    VolumeInfo[] volumes
)
{
    private static readonly string LocksObject = ServiceObject.BackupLocks.Name;

    /// <inheritdoc cref="SnapshotWrapper"/>
    public async Task RunAsync(Func<CancellationToken, Task> createSnapshot, CancellationToken token)
    {
        await using IObjectLock held = await catalog.LockHookAsync(name, token);

        IReadOnlyDictionary<string, byte[]> marks = await pool.GetOmapAsync(LocksObject, [name], token);
        if (marks.Count > 0)
        {
            await Task.Delay(FreezeHook.MaxOrphanLifetime, catalog.Time, token);
        }

        await pool.SetOmapAsync(LocksObject, [new(name, ReadOnlyMemory<byte>.Empty)], token);
        try
        {
            await new FreezeHook(directory, name, volumes).RunAsync(createSnapshot, token);
        }
        finally
        {
            // The hook has ended even if it has failed. After a cancellation the mark stays, which costs only a wait.
            await pool.RemoveOmapKeysAsync(LocksObject, [name], token);
        }
    }
}
