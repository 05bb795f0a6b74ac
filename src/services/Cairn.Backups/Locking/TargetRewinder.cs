using Cairn.Backups.Stores;

namespace Cairn.Backups.Locking;

/// <summary>What it takes, or has taken, to return a target to an earlier state.</summary>
/// <param name="Unchanged">The number of objects that are as they were.</param>
/// <param name="Reinstated">The number of objects that have been overwritten or deleted since.</param>
/// <param name="Hidden">The number of objects that have been created since.</param>
public sealed record RewindResult(long Unchanged, long Reinstated, long Hidden);

/// <summary>Returns a target in a bucket with versioning to the state that it had at an earlier time.</summary>
/// <remarks>
/// It only adds versions and delete markers. It therefore needs no permission to destroy anything, can be repeated after
/// a kill, and can be undone by a rewind to the time before it.
/// </remarks>
public static class TargetRewinder
{
    private static readonly string[] Prefixes = ["data/", "backups/", "clusters/", BackupRepository.Header];

    /// <summary>Rewinds a target. No backup may run meanwhile.</summary>
    /// <param name="to">The time, by the bucket's clock.</param>
    /// <param name="isDryRun">Whether only to count the changes.</param>
    /// <exception cref="BackupException">The location is a directory, or was not a target at that time.</exception>
    public static async Task<RewindResult> RunAsync(
        BackupLocation location,
        DateTimeOffset to,
        bool isDryRun,
        TimeProvider time,
        CancellationToken cancellationToken = default
    )
    {
        using IBackupStore store = location.OpenStore(time);
        if (store is not IVersionedStore bucket)
        {
            throw new BackupException(ErrorCode.NotSupported, "a directory has no earlier versions to return to");
        }

        return await RunAsync(bucket, to, isDryRun, cancellationToken);
    }

    internal static async Task<RewindResult> RunAsync(
        IVersionedStore store,
        DateTimeOffset to,
        bool isDryRun,
        CancellationToken token
    )
    {
        await RequireTargetAsync(store, to, token);

        RewindResult result = new(Unchanged: 0, Reinstated: 0, Hidden: 0);
        foreach (string prefix in Prefixes)
        {
            IAsyncEnumerable<StoredVersion[]> objects = store.ListVersionsAsync(prefix, token);
            await Concurrency.ForEachAsync(objects, BackupChain.MaxRequests, RewindAsync, token);
        }

        return result;

        // The calls begin one after another, and only the requests overlap, so the counts need no lock.
        Task RewindAsync(StoredVersion[] versions)
        {
            StoredVersion latest = versions[0];
            StoredVersion? wanted = FindVersionAt(versions, to);
            if (wanted is null && latest.IsDeleteMarker)
            {
                return Task.CompletedTask;
            }

            if (wanted is null)
            {
                result = result with { Hidden = result.Hidden + 1 };
                return isDryRun ? Task.CompletedTask : store.DeleteAsync(latest.Path, token);
            }

            if (HasContentOf(latest, wanted))
            {
                result = result with { Unchanged = result.Unchanged + 1 };
                return Task.CompletedTask;
            }

            result = result with { Reinstated = result.Reinstated + 1 };
            return isDryRun ? Task.CompletedTask : store.ReinstateAsync(wanted, token);
        }
    }

    /// <returns>Null if the object did not exist at that time.</returns>
    private static StoredVersion? FindVersionAt(StoredVersion[] versions, DateTimeOffset time)
    {
        StoredVersion? found = versions.FirstOrDefault(version => version.Written <= time);
        return found is { IsDeleteMarker: false } ? found : null;
    }

    private static bool HasContentOf(StoredVersion latest, StoredVersion wanted)
    {
        bool hasSameDigest = !latest.IsDeleteMarker && latest.ETag != "" && latest.ETag == wanted.ETag;
        return latest == wanted || hasSameDigest;
    }

    /// <summary>Without this, a mistyped time would hide everything, and without versioning it would delete it.</summary>
    private static async Task RequireTargetAsync(IVersionedStore store, DateTimeOffset time, CancellationToken token)
    {
        StoredVersion[]? header = await store
            .ListVersionsAsync(BackupRepository.Header, token)
            .FirstOrDefaultAsync(static versions => versions[0].Path == BackupRepository.Header, token);
        if (header is null || FindVersionAt(header, time) is null)
        {
            throw new BackupException(
                ErrorCode.NotFound,
                $"the location was not a backup target at {time.UtcDateTime:s}Z, or its versions from then have expired"
            );
        }

        BucketProtection protection = await store.InspectAsync(token);
        if (!protection.HasVersions)
        {
            throw new BackupException(
                ErrorCode.NotSupported,
                "the bucket does not keep versions, so a rewind would delete the newer backups; enable its versioning"
            );
        }
    }
}
