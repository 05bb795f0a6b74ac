using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Records;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Buckets;

/// <summary>
/// Revokes a thief's right while its change to a bucket is in flight, and checks that the change does not commit once the
/// revocation has returned. Several races can share the bucket, because each has its own number.
/// </summary>
internal sealed class RevocationRaces(SimCluster cluster, SeededRandom random, KeyOperations checks)
{
    private const string Owner = KeyOperations.Owner;
    private const string Rule = "no change to the catalog commits after its right has been revoked";
    private const int MaxHeadStartMs = 30;

    public Task RunAsync(BucketStore store, BucketRecord bucket)
    {
        string name = $"thief{checks.NextValue()}";
        return random.NextBool(0.5) ? RevokeKeyAsync(store, bucket, name) : RevokeGrantAsync(store, bucket, name);
    }

    private static async Task<bool> HasChangedAsync(BucketStore store, BucketRecord bucket, string name)
    {
        BucketRecord current = await store.Catalog.UpdateAsync(t => t.GetBucketAsync(bucket), default);
        return current.Documents.ContainsKey(name);
    }

    private async Task RevokeKeyAsync(BucketStore store, BucketRecord bucket, string name)
    {
        NewAccessKey newKey = new(name, new string('s', 16), static (secret, _) => secret);
        AccessKeyRecord key = await store.Users.AddKeyAsync(Owner, newKey, default);
        S3CatalogView view = await store.Catalog.GetViewAsync();
        UserRecord? user = await view.FindUserAsync(Owner, default);
        AccessKeyCredential credential = new(name, key, await Callers.ForKeyAsync(view, user!, key, default));

        await RaceAsync(store, bucket, name, new CredentialCondition(credential), () =>
            store.Users.RemoveKeyAsync(Owner, name, default)
        );
    }

    private async Task RevokeGrantAsync(BucketStore store, BucketRecord bucket, string name)
    {
        Pair grant = new() { Name = name };
        BucketRecord granted = await store.Catalog.UpdateBucketAsync(bucket, b => b.Grants.Add(grant), default);

        await RaceAsync(store, bucket, name, new BucketAccessCondition(granted, Authorize), () =>
            store.Catalog.UpdateBucketAsync(bucket, b => b.Grants.Remove(grant), default)
        );

        void Authorize(BucketRecord later)
        {
            if (!later.Grants.Contains(grant))
            {
                throw new S3Exception(S3Error.AccessDenied, "The grant has been removed.");
            }
        }
    }

    private async Task RaceAsync(
        BucketStore store,
        BucketRecord bucket,
        string name,
        CommitCondition condition,
        Func<Task> revoke
    )
    {
        Task<bool> theft = KeyOperations.TryAsync(StealAsync());
        Task<bool> revocation = RevokeAndLookAsync();
        await Task.WhenAll(theft, revocation);

        bool hadChanged = await revocation;
        bool hasChanged = await HasChangedAsync(store, bucket, name);
        checks.Expect(hasChanged == hadChanged, Rule, name);
        if (!await theft)
        {
            cluster.Coverage.Count("path", "a revocation refuses a change to the S3 catalog");
        }

        await store.Catalog.UpdateBucketAsync(bucket, b => b.Documents.Remove(name), default);

        async Task StealAsync()
        {
            await Task.Delay(TimeSpan.FromMilliseconds(random.NextBelow(MaxHeadStartMs)), store.Time);
            await store
                .WithConditions(condition)
                .Catalog.UpdateBucketAsync(bucket, b => b.Documents[name] = "", default);
        }

        async Task<bool> RevokeAndLookAsync()
        {
            await Task.Delay(TimeSpan.FromMilliseconds(random.NextBelow(MaxHeadStartMs)), store.Time);
            await revoke();
            return await HasChangedAsync(store, bucket, name);
        }
    }
}
