using Cairn.Buckets;
using Cairn.Client;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Messaging;
using Google.Protobuf;

namespace Cairn.Admin.S3;

/// <summary>
/// Explains what removing or renaming a pool would do to S3. The monitors know nothing about buckets.
/// </summary>
internal static class S3PoolUse
{
    private static readonly TimeSpan CatalogTimeout = TimeSpan.FromSeconds(5);

    /// <summary>Returns which buckets the removal of a pool would destroy, or null if it affects none.</summary>
    public static async Task<string?> DescribeLossAsync(
        MonitorConnection monitors,
        string name,
        CancellationToken token
    )
    {
        OsdMap map = await monitors.GetMapAsync(token);
        Pool? pool = map.FindPool(name);
        if (pool is null || map.FindPool(BucketStore.Name) is null)
        {
            return null;
        }

        bool isIndexPool = name == BucketStore.Name;
        using TimeoutSource limit = new(CatalogTimeout, monitors.Time, token);
        try
        {
            CairnClient client = await monitors.GetClientAsync(limit.Token);
            BucketStore store = await BucketStore.OpenAsync(client, new BucketOptions(), limit.Token);
            List<bool> hasLock = await store
                .Catalog.ListBucketsAsync(limit.Token)
                .Where(bucket => isIndexPool || bucket.DataPool == pool.Id)
                .Select(S3BucketAdmin.HasObjectLock)
                .ToListAsync(limit.Token);

            string buckets =
                $"{hasLock.Count} S3 bucket(s), of which {hasLock.Count(static has => has)} have object lock";
            if (isIndexPool)
            {
                return $"all S3 users and keys, and {buckets}";
            }

            return hasLock.Count == 0 ? null : $"the data of {buckets}";
        }
        catch (Exception e) when (e is CairnException or OperationCanceledException or InvalidProtocolBufferException)
        {
            // The caller may have no access to the catalog, or its PG may be down.
            token.ThrowIfCancellationRequested();
            return S3Admin.CanGatewaysUse(map, name) ? "the S3 buckets in it, regardless of their object locks" : null;
        }
    }

    /// <summary>Refuses a new name under which the gateways could no longer use a pool.</summary>
    public static void RequireUsableAfterRename(OsdMap map, string name, string newName)
    {
        if (name == newName || map.FindPool(name) is null || !ClientCaps.Exists(map, S3Admin.Client))
        {
            return;
        }

        if (name == BucketStore.Name)
        {
            throw new AdminException(
                ErrorCode.ConfirmationRequired,
                $"S3 finds its users and buckets by the name of pool '{name}', and would fail until you rename it "
                    + "back; pass --yes-i-really-mean-it to proceed"
            );
        }

        if (S3Admin.CanGatewaysUse(map, name) && !S3Admin.CanGatewaysUse(map, newName))
        {
            throw new AdminException(
                ErrorCode.ConfirmationRequired,
                $"the capabilities of {S3Admin.Client} refer to pool '{name}' by name, so reads and writes of the "
                    + "buckets in it would fail; pass --yes-i-really-mean-it to proceed, and then run "
                    + $"'cairn s3 setup --data-pool {newName}' at once"
            );
        }
    }
}
