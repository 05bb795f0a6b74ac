using System.Security.Cryptography;
using Cairn.Buckets.Index;
using Cairn.Buckets.Records;

namespace Cairn.Backups.Buckets;

/// <summary>A key with its history on both sides. A history that is null has not been read yet.</summary>
internal sealed record KeyPair(
    string Key,
    IReadOnlyList<ObjectRecord>? Source,
    IReadOnlyList<ObjectRecord>? Destination
);

/// <summary>What is done for a key besides copying and removing versions.</summary>
[Flags]
internal enum KeyChecks
{
    None = 0,

    /// <summary>Updates tags and locks, which may take a request for each version.</summary>
    Attributes = 1,

    /// <summary>Lists the key again after changing it, and fails unless it is then equal.</summary>
    Result = 2,

    /// <summary>Compares the data of all versions.</summary>
    Content = 4,
}

/// <summary>The state in which a key has been left.</summary>
/// <param name="HasDiffered">Whether versions were added or removed, or the source kept changing.</param>
/// <param name="Problem">Why the key is incomplete, or null.</param>
internal sealed record KeyOutcome(
    bool HasDiffered,
    string? Problem = null,
    int Kept = 0,
    bool HasForeignVersions = false,
    int Unconfirmed = 0
);

/// <summary>Carries out the <see cref="CopyPlan"/> of one key at a time. It can be used concurrently for different keys.</summary>
/// <param name="commonRules">The rules without the place and the time, which differ for each key.</param>
/// <param name="reportBytes">Receives the number of bytes of each read.</param>
internal sealed class KeyCopier(
    ICopyBucket source,
    ICopyBucket destination,
    CopyRules commonRules,
    TimeProvider time,
    Action<int> reportBytes
)
{
    /// <summary>The number of times that a key is tried while the source keeps changing it.</summary>
    private const int MaxAttempts = 3;

    private const int ReadBytes = 64 << 10;

    private long _copied;
    private long _bytes;
    private long _updated;
    private long _removed;
    private long _unverified;

    /// <summary>What has been done so far.</summary>
    public BucketCopyResult Totals =>
        new()
        {
            Copied = Interlocked.Read(ref _copied),
            Bytes = Interlocked.Read(ref _bytes),
            Updated = Interlocked.Read(ref _updated),
            Removed = Interlocked.Read(ref _removed),
            Unverified = Interlocked.Read(ref _unverified),
        };

    public async Task<KeyOutcome> CopyAsync(KeyPair pair, KeyChecks checks, CancellationToken token)
    {
        string key = pair.Key;
        IReadOnlyList<ObjectRecord> originals = pair.Source ?? await source.ListVersionsAsync(key, token);
        IReadOnlyList<ObjectRecord>? copies = pair.Destination;
        for (int attempt = 1; attempt <= MaxAttempts; attempt++)
        {
            try
            {
                copies ??= await destination.ListVersionsAsync(key, token);
                return await TryCopyAsync(key, originals, copies, checks, token);
            }
            catch (StaleListingException e)
            {
                IReadOnlyList<ObjectRecord> current = await source.ListVersionsAsync(key, token);
                if (attempt == MaxAttempts && current.SequenceEqual(originals))
                {
                    // The source is not being written, so the listing is wrong for good.
                    return new KeyOutcome(HasDiffered: false, e.Message);
                }

                originals = current;
                copies = null;
            }
        }

        return new KeyOutcome(HasDiffered: true);
    }

    private static async Task<List<ObjectRecord>> DescribeAllAsync(
        ICopyBucket bucket,
        string key,
        IReadOnlyList<ObjectRecord> listed,
        CancellationToken token
    )
    {
        List<ObjectRecord> described = [];
        foreach (ObjectRecord version in listed)
        {
            described.Add(version.IsDeleteMarker ? version : await bucket.DescribeAsync(key, version, token));
        }

        return described;
    }

    private async Task<KeyOutcome> TryCopyAsync(
        string key,
        IReadOnlyList<ObjectRecord> listedOriginals,
        IReadOnlyList<ObjectRecord> listedCopies,
        KeyChecks checks,
        CancellationToken token
    )
    {
        CopyRules rules = commonRules with
        {
            Place = CopyPlan.GetPlace(destination.Prefix, key),
            NowMs = time.GetUtcNow().ToUnixTimeMilliseconds(),
        };
        List<ObjectRecord> copies = await DescribeAllAsync(destination, key, listedCopies, token);
        CopyPlan plan = CopyPlan.Create(listedOriginals, copies, rules);
        bool isSettled = !plan.HasWork && plan.Problem is null && plan.Suspects.Count == 0;
        if (isSettled && (checks & ~KeyChecks.Result) == KeyChecks.None)
        {
            return new KeyOutcome(HasDiffered: false, Problem: null, plan.Kept, plan.HasForeignVersions);
        }

        // A version that cannot be copied is left out, or each run would append all later ones again.
        List<ObjectRecord> originals = await DescribeAllAsync(source, key, listedOriginals, token);
        string? problem = RemoveUncopyable(originals, copies, rules);
        plan = CopyPlan.Create(originals, copies, rules);
        string? obstacle = await FindObstacleAsync(key, plan, token);
        if (obstacle is not null)
        {
            return new KeyOutcome(HasDiffered: false, obstacle, plan.Kept, plan.HasForeignVersions, plan.Unconfirmed);
        }

        problem ??= plan.Problem;
        await ApplyAsync(key, plan, copies.LastOrDefault(), rules, token);
        bool hasDiffered = plan.HasWork;
        if (hasDiffered && checks.HasFlag(KeyChecks.Result))
        {
            listedCopies = await destination.ListVersionsAsync(key, token);
            plan = CopyPlan.Create(originals, await DescribeAllAsync(destination, key, listedCopies, token), rules);
            if (plan.HasWork || plan.IsConflict)
            {
                problem = "the destination does not list the versions that it has accepted";
            }
        }

        if (checks.HasFlag(KeyChecks.Content))
        {
            problem = await CompareContentAsync(key, plan.Matches, token) ?? problem;
        }

        return new KeyOutcome(hasDiffered, problem, plan.Kept, plan.HasForeignVersions, plan.Unconfirmed);
    }

    /// <summary>Returns why no part of a plan can be carried out, or null if all of it can.</summary>
    private async Task<string?> FindObstacleAsync(string key, CopyPlan plan, CancellationToken token)
    {
        if (plan.IsConflict)
        {
            return plan.Problem;
        }

        // A version that already has a copy may have to be appended again, by a run that lacks its key.
        string? obstacle = plan.Additions.Select(FindCopyObstacle).FirstOrDefault(static found => found is not null);
        return obstacle ?? await CompareContentAsync(key, plan.Suspects, token);
    }

    private string? FindCopyObstacle(ObjectRecord original)
    {
        string? obstacle = source.FindReadObstacle(original) ?? destination.FindWriteObstacle(original);
        return obstacle is null ? null : $"version {original.GetVersionId()} {obstacle}";
    }

    /// <summary>Removes the versions that have no copy and cannot get one, and returns the reason for one of them.</summary>
    private string? RemoveUncopyable(List<ObjectRecord> originals, List<ObjectRecord> copies, CopyRules rules)
    {
        string? problem = null;
        for (int i = originals.Count - 1; i >= 0; i--)
        {
            ObjectRecord original = originals[i];
            string? obstacle = FindCopyObstacle(original);
            if (obstacle is not null && !copies.Exists(copy => CopyPlan.IsCopy(copy, original, rules)))
            {
                problem ??= obstacle;
                originals.RemoveAt(i);
            }
        }

        return problem;
    }

    private async Task ApplyAsync(
        string key,
        CopyPlan plan,
        ObjectRecord? latest,
        CopyRules rules,
        CancellationToken token
    )
    {
        foreach (string id in plan.AbsentIds)
        {
            if (await source.ExistsAsync(key, id, token))
            {
                throw new StaleListingException(
                    $"version {id} exists in the source, but is not listed or cannot be copied"
                );
            }
        }

        foreach ((ObjectRecord original, ObjectRecord copy) in plan.Matches)
        {
            ObjectRecord? wanted = CopyPlan.PlanUpdate(original, copy, rules.NowMs);
            if (wanted is not null)
            {
                await destination.UpdateAsync(key, copy, wanted, token);
                Interlocked.Increment(ref _updated);
            }
        }

        foreach (ObjectRecord original in plan.Additions)
        {
            latest = await AddAsync(key, original, latest, rules, token);
            Interlocked.Increment(ref _copied);
        }

        foreach (ObjectRecord copy in plan.Removals)
        {
            await destination.RemoveAsync(key, copy, token);
            Interlocked.Increment(ref _removed);
        }
    }

    private async Task<ObjectRecord?> AddAsync(
        string key,
        ObjectRecord original,
        ObjectRecord? latest,
        CopyRules rules,
        CancellationToken token
    )
    {
        ObjectRecord attributes = new(original) { Origin = CopyPlan.CreateOrigin(original, rules) };
        if (original.IsDeleteMarker)
        {
            return await destination.AddAsync(key, new NewCopy(attributes, PartSizes: [], Stream.Null), latest, token);
        }

        IReadOnlyList<long> partSizes = await source.GetPartSizesAsync(key, original, token);
        await using Stream data = await source.OpenAsync(key, original, token);
        await using VerifyingStream verified = new(data, original, partSizes, CountBytes);
        ObjectRecord? added = await destination.AddAsync(
            key,
            new NewCopy(attributes, partSizes, verified),
            latest,
            token
        );
        if (!verified.CanVerify)
        {
            Interlocked.Increment(ref _unverified);
        }

        return added;
    }

    private void CountBytes(int count)
    {
        Interlocked.Add(ref _bytes, count);
        reportBytes(count);
    }

    /// <returns>A description of the first difference, or null if there is none.</returns>
    private async Task<string?> CompareContentAsync(string key, List<VersionMatch> matches, CancellationToken token)
    {
        foreach ((ObjectRecord original, ObjectRecord copy) in matches.Where(static m => !m.Copy.IsDeleteMarker))
        {
            string? obstacle = source.FindReadObstacle(original) ?? destination.FindReadObstacle(copy);
            if (obstacle is not null)
            {
                return $"version {original.GetVersionId()} {obstacle}";
            }

            byte[] expected = await HashAsync(source, key, original, token);
            byte[] actual = await HashAsync(destination, key, copy, token);
            if (!expected.SequenceEqual(actual))
            {
                return $"the data of version {original.GetVersionId()} differs from that of its copy; "
                    + $"delete version {copy.GetVersionId()} in the destination, and repeat the command";
            }
        }

        return null;
    }

    private async Task<byte[]> HashAsync(ICopyBucket bucket, string key, ObjectRecord version, CancellationToken token)
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        await using Stream data = await bucket.OpenAsync(key, version, token);
        byte[] buffer = new byte[Math.Clamp(version.Size, 1, ReadBytes)];
        int count;
        while ((count = await data.ReadAsync(buffer, token)) > 0)
        {
            hash.AppendData(buffer, 0, count);
            reportBytes(count);
        }

        return hash.GetHashAndReset();
    }
}
