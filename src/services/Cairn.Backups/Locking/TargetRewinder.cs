using System.Text;
using System.Text.Json.Serialization;
using Cairn.Backups.Format;
using Cairn.Backups.Stores;

namespace Cairn.Backups.Locking;

/// <summary>What it takes, or has taken, to return a target to an earlier state.</summary>
public sealed class RewindResult
{
    private const int MaxProblems = 100;

    private readonly Lock _lock = new();
    private readonly List<string> _problems = [];

    /// <summary>The number of objects that are as they were.</summary>
    public long Unchanged { get; private set; }

    /// <summary>The number of objects that have been overwritten or deleted since.</summary>
    public long Reinstated { get; private set; }

    /// <summary>The number of objects that have been created since.</summary>
    public long Hidden { get; private set; }

    /// <summary>The first 100 objects that could not be changed, or whose original version is uncertain.</summary>
    public IReadOnlyList<string> Problems => _problems;

    [JsonIgnore]
    public bool HasProblems => _problems.Count > 0;

    internal void Count(long unchanged = 0, long reinstated = 0, long hidden = 0)
    {
        lock (_lock)
        {
            Unchanged += unchanged;
            Reinstated += reinstated;
            Hidden += hidden;
        }
    }

    internal void AddProblem(string problem)
    {
        lock (_lock)
        {
            if (_problems.Count < MaxProblems)
            {
                _problems.Add(problem);
            }
        }
    }
}

/// <summary>Returns a target in a bucket with versioning to the state that it had at an earlier time.</summary>
/// <remarks>
/// It only adds versions and delete markers. It therefore needs no permission to destroy anything, can be repeated after
/// a kill, and can be undone by a rewind to the time before it.
/// <para>
/// Some servers let a client choose the time of a version. Nearly all objects are written once, however, so where one
/// has several contents, they are read, and those that fail their checksum are ignored.
/// </para>
/// </remarks>
public sealed class TargetRewinder
{
    private static readonly string[] Prefixes = ["data/", "backups/", "clusters/", BackupRepository.Header];

    private readonly IVersionedStore _store;
    private readonly BackupObjectCodec _codec;
    private readonly DateTimeOffset? _time;
    private readonly bool _isDryRun;
    private readonly RewindResult _result = new();

    internal TargetRewinder(IVersionedStore store, BackupObjectCodec codec, DateTimeOffset? time, bool isDryRun)
    {
        _store = store;
        _codec = codec;
        _time = time;
        _isDryRun = isDryRun;
    }

    /// <summary>Rewinds a target. No backup may run meanwhile.</summary>
    /// <param name="to">
    /// The time, by the bucket's clock. If it is null, times are not trusted at all: every backup that still has versions
    /// comes back, even one that was removed on purpose, and the inventories are hidden.
    /// </param>
    /// <param name="isDryRun">Whether only to count the changes.</param>
    /// <exception cref="BackupException">
    /// The location is a directory, was not a target with this key at that time, or the time is in the future.
    /// </exception>
    public static async Task<RewindResult> RunAsync(
        BackupLocation location,
        DateTimeOffset? to,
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

        return await new TargetRewinder(bucket, new BackupObjectCodec(location.Key), to, isDryRun).RunAsync(
            cancellationToken
        );
    }

    internal async Task<RewindResult> RunAsync(CancellationToken token)
    {
        await RequireTargetAsync(token);

        foreach (string prefix in Prefixes)
        {
            IAsyncEnumerable<StoredVersion[]> objects = _store
                .ListVersionsAsync(prefix, token)
                .Where(static versions => IsRewound(versions[0].Path));
            await Concurrency.ForEachAsync(
                objects,
                BackupChain.MaxRequests,
                versions => TryRewindAsync(versions, token),
                token
            );
        }

        return _result;
    }

    private static bool IsRewound(string path)
    {
        // A name that ends with a slash is not one of ours, and some servers cannot hide it. A claim matters only to
        // the process that wrote it.
        return !path.EndsWith('/') && Path.GetExtension(path) != ChainState.Claim;
    }

    private static bool HasContentOf(StoredVersion latest, StoredVersion wanted)
    {
        bool hasSameDigest = !latest.IsDeleteMarker && latest.ETag != "" && latest.ETag == wanted.ETag;
        return latest == wanted || hasSameDigest;
    }

    /// <summary>Whether an object says which backups exist, or is replaced in the normal course of things.</summary>
    private static bool IsBookkeeping(string path) =>
        BackupChain.HasSeveralWriters(path) || Path.GetFileName(path) == LockKeeper.RecordFile;

    /// <summary>One object that an intruder has made unchangeable must not keep the others from coming back.</summary>
    private async Task TryRewindAsync(StoredVersion[] versions, CancellationToken token)
    {
        try
        {
            await RewindAsync(versions, token);
        }
        catch (BackupException e)
        {
            _result.AddProblem(e.Message);
        }
    }

    private async Task RewindAsync(StoredVersion[] versions, CancellationToken token)
    {
        StoredVersion latest = versions[0];
        StoredVersion? wanted = await ChooseAsync(versions, token);
        if (wanted is null && latest.IsDeleteMarker)
        {
            return;
        }

        if (wanted is not null && HasContentOf(latest, wanted))
        {
            _result.Count(unchanged: 1);
            return;
        }

        if (!_isDryRun)
        {
            Task change = wanted is null
                ? _store.DeleteAsync(latest.Path, token)
                : _store.ReinstateAsync(wanted, token);
            await change;
        }

        _result.Count(reinstated: wanted is null ? 0 : 1, hidden: wanted is null ? 1 : 0);
    }

    /// <summary>Lists the versions with content that an object may have had at the time, newest first.</summary>
    private StoredVersion[] ListCandidates(StoredVersion[] versions)
    {
        if (_time is null)
        {
            return IsBookkeeping(versions[0].Path)
                ? []
                : [.. versions.Where(static version => !version.IsDeleteMarker)];
        }

        StoredVersion[] earlier = [.. versions.Where(version => version.Written <= _time)];
        bool existed = earlier.Length > 0 && !earlier[0].IsDeleteMarker;
        return existed ? [.. earlier.Where(static version => !version.IsDeleteMarker)] : [];
    }

    /// <returns>Null if the object is to be hidden.</returns>
    private async Task<StoredVersion?> ChooseAsync(StoredVersion[] versions, CancellationToken token)
    {
        StoredVersion[] candidates = [.. ListCandidates(versions).DistinctBy(static version => version.ETag)];
        if (candidates.Length <= 1)
        {
            return candidates.FirstOrDefault();
        }

        string path = candidates[0].Path;
        StoredVersion? chosen = null;
        byte[] chosenContent = [];
        foreach (StoredVersion candidate in candidates)
        {
            byte[]? content = await TryReadAsync(candidate, token);
            if (content is null)
            {
                continue;
            }

            if (IsBookkeeping(path))
            {
                return candidate;
            }

            // A repair writes the same content again. Any other was written by somebody who has the key.
            if (chosen is not null && !content.AsSpan().SequenceEqual(chosenContent))
            {
                _result.AddProblem($"{path} has valid versions that differ; the oldest is used, but may be forged");
            }

            chosen = candidate;
            chosenContent = content;
        }

        return chosen ?? candidates[0];
    }

    /// <summary>Returns the content of a version, or null if it is not one that this target can have.</summary>
    private async Task<byte[]?> TryReadAsync(StoredVersion version, CancellationToken token)
    {
        byte[] stored = await _store.ReadAsync(version, token) ?? [];
        if (version.Path == BackupRepository.Header)
        {
            return Encoding.Latin1.GetString(stored) == BackupRepository.FormatHeader(_codec) ? stored : null;
        }

        return _codec.TryDecode(version.Path, stored, IBackupStore.MaxObjectBytes);
    }

    /// <summary>Without this, a mistyped time would hide everything, and without versioning it would delete it.</summary>
    private async Task RequireTargetAsync(CancellationToken token)
    {
        StoredVersion[]? header = await _store
            .ListVersionsAsync(BackupRepository.Header, token)
            .FirstOrDefaultAsync(static versions => versions[0].Path == BackupRepository.Header, token);
        if (_time > _store.Now.AddSeconds(1))
        {
            throw new BackupException(
                ErrorCode.InvalidArgument,
                $"{_time.Value.UtcDateTime:s}Z is in the future: the bucket's time is {_store.Now.UtcDateTime:s}Z"
            );
        }

        StoredVersion? chosen = header is null ? null : await ChooseAsync(header, token);
        if (chosen is null)
        {
            throw new BackupException(
                ErrorCode.NotFound,
                "the location was not a backup target at that time, or its versions from then have expired"
            );
        }

        if (await TryReadAsync(chosen, token) is null)
        {
            throw new BackupException(
                ErrorCode.WrongKey,
                "the target's key is wrong or missing; specify it with --key-file"
            );
        }

        BucketProtection protection = await _store.InspectAsync(token);
        if (!protection.HasVersions)
        {
            throw new BackupException(
                ErrorCode.NotSupported,
                "the bucket does not keep versions, so a rewind would delete the newer backups; enable its versioning"
            );
        }
    }
}
