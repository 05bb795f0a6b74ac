using System.Collections.Immutable;
using Cairn.Maps.Auth;

namespace Cairn.Maps.Losses;

/// <summary>An object in which a service keeps its own state, in the default namespace of the service's pool.</summary>
/// <remarks>
/// A loss can bring back a rule that removes data, or undo the object lock that an S3 index has recorded. A service
/// therefore removes nothing by itself while its pool has an unacknowledged loss.
/// </remarks>
/// <param name="Title">What messages call the object.</param>
/// <param name="IfMissing">What an administrator must do if the object was lost entirely.</param>
/// <param name="IfOutdated">What an administrator must do if only its latest writes were lost.</param>
public sealed record ServiceObject(
    ServiceKeyOwner Service,
    string Name,
    string Title,
    string IfMissing,
    string IfOutdated
)
{
    public static ServiceObject S3Catalog { get; } =
        new(
            ServiceKeyOwner.S3,
            "catalog",
            "the S3 catalog",
            IfMissing: "run 'cairn s3 setup' with the same options as before, and create the users and buckets again",
            IfOutdated: "repeat the recent changes to S3 users, access keys and buckets, because removed keys, "
                + "public access and lifecycle rules can be in effect again, and versioning can be off"
        );

    public static ServiceObject S3Maintenance { get; } =
        CreateRewritten(ServiceKeyOwner.S3, "maintenance", "the S3 maintenance state");

    /// <summary>The targets, including the clusters that hold mirrors, and the policies.</summary>
    public static ServiceObject BackupConfig { get; } =
        new(
            ServiceKeyOwner.Backup,
            "config",
            "the backup configuration",
            IfMissing: "add all backup targets and policies again, because no backup or mirror runs without them",
            IfOutdated: "check 'cairn backup target ls' and 'cairn backup policy ls', and repeat the recent changes, "
                + "because new policies can be missing, and old retention rules can be in effect again"
        );

    public static ServiceObject BackupStatus { get; } =
        CreateRewritten(ServiceKeyOwner.Backup, "status", "the status of the backup policies");

    public static ServiceObject BackupLocks { get; } =
        CreateRewritten(ServiceKeyOwner.Backup, "locks", "the table of running backups");

    public static ImmutableArray<ServiceObject> All { get; } =
    [S3Catalog, S3Maintenance, BackupConfig, BackupStatus, BackupLocks];

    /// <summary>Whether an administrator has to do anything after a loss of the object.</summary>
    public bool NeedsAdministrator { get; private init; } = true;

    /// <summary>Whether an object is one that every backup has to write.</summary>
    public static bool IsBackupState(string pool, string name) =>
        pool == ServiceKeyOwner.Backup.Pool && (name == BackupStatus.Name || name == BackupLocks.Name);

    /// <summary>Whether the service that keeps its state in a pool must not remove anything by itself.</summary>
    public static bool IsRemovalSuspended(OsdMap map, long pool) =>
        map.Losses.Unacknowledged.Any(loss => loss.Pg.Pool == pool);

    /// <summary>
    /// Whether the removal of an object rests on an S3 index from before a loss. A rollback can have made the object's
    /// data current again, and a gateway can stall for any time after its last check, so the OSDs enforce this.
    /// </summary>
    /// <param name="nspace">The object's namespace. That of S3 data has the same name as the pool of the indexes.</param>
    /// <param name="startedIn">The epoch that the gateway had before it read the index.</param>
    public static bool IsRemovalOutdated(OsdMap map, string nspace, Epoch startedIn)
    {
        if (map.Losses.LastEpoch <= startedIn || nspace != ServiceKeyOwner.S3.Pool)
        {
            return false;
        }

        Pool? indexPool = map.FindPool(ServiceKeyOwner.S3.Pool);
        return indexPool is not null && map.Losses.GetLastIn(indexPool.Id) > startedIn;
    }

    /// <summary>Says what the services do not do until the losses have been acknowledged.</summary>
    public static IEnumerable<string> DescribeSuspensions(OsdMap map)
    {
        if (IsSuspended(ServiceKeyOwner.S3))
        {
            yield return "S3 lifecycle rules and garbage collection are suspended until the loss is acknowledged";
        }

        if (IsSuspended(ServiceKeyOwner.Backup))
        {
            yield return "no backup expires until the loss is acknowledged";
        }

        bool IsSuspended(ServiceKeyOwner service)
        {
            Pool? pool = map.FindPool(service.Pool);
            return pool is not null && IsRemovalSuspended(map, pool.Id);
        }
    }

    /// <summary>Lists the objects that the unacknowledged losses of a map affect.</summary>
    public static IEnumerable<ServiceObject> ListGivenUp(OsdMap map)
    {
        LossScope losses = new(map.Losses.Unacknowledged);
        return All.Where(candidate => candidate.IsAffected(map, losses));
    }

    /// <summary>Whether some losses have affected the object, provided that it existed.</summary>
    public bool IsAffected(OsdMap map, LossScope losses)
    {
        Pool? pool = map.FindPool(Service.Pool);
        return pool is not null && losses.Includes(pool.Id, nspace: "", Name);
    }

    /// <summary>Whether an unacknowledged loss has removed the object, rather than rolled it back.</summary>
    public bool IsMissing(OsdMap map) =>
        IsAffected(map, new LossScope(map.Losses.Unacknowledged.Where(static loss => !loss.IsRollback)));

    /// <summary>Says what an administrator must do after the unacknowledged losses of a map.</summary>
    public string GetAdvice(OsdMap map) => IsMissing(map) ? IfMissing : IfOutdated;

    /// <summary>Says what the unacknowledged losses of a map have done to the object, and what to do.</summary>
    public string DescribeLoss(OsdMap map)
    {
        string effect = IsMissing(map) ? "was lost" : "may lack its latest changes";
        return $"{Title} {effect}; {GetAdvice(map)}";
    }

    /// <summary>Describes an object that its service writes again after a loss.</summary>
    private static ServiceObject CreateRewritten(ServiceKeyOwner service, string name, string title)
    {
        const string NothingToDo = "the service writes it again by itself";
        return new ServiceObject(service, name, title, NothingToDo, NothingToDo) { NeedsAdministrator = false };
    }
}
