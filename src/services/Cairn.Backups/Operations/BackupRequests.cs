using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using Cairn.Backups.Archives;
using Cairn.Backups.Verification;
using Cairn.Buckets.Records;
using Cairn.Maps.Commands;

namespace Cairn.Backups.Operations;

/// <summary>
/// Describes backups, verifications and restores for the operation table. Many clients can read that table, so a
/// request has only the name and the ID of its target, and never its location.
/// </summary>
internal static class BackupRequests
{
    /// <summary>The IDs of more backups would not fit into a request.</summary>
    public const int MaxVerifiedIds = 200;

    private const string TargetIdOption = "target-id";
    private const string FullOption = "full";
    private const string BackupsOption = "backups";
    private const string SnapshotOption = "snapshot";

    /// <summary>The members of a group after the first, each as POOL-ID/VOLUME-ID.</summary>
    private const string MembersOption = "members";

    /// <exception cref="BackupException">The order is invalid, or its target does not support it.</exception>
    public static OperationRequest ForBackup(BackupOrder order)
    {
        RequireValid(order);
        if (order.Bucket is not null)
        {
            return ForBucket(order, order.Bucket);
        }

        bool isMirror = BackupCatalog.IsCluster(order.Record);
        OperationRequest request = Create(
            isMirror ? OperationKind.Mirror : OperationKind.Backup,
            order.Target,
            order.Record
        );

        VolumeInfo first = order.Volumes[0];
        request.Volume = new OperationVolume { Pool = first.PoolId, Id = first.Id };
        request.Key = $"{order.Target}/{first.OriginalId}";

        // A request replaces an idle one with its key, which it may do only if it has the same result.
        if (order.Volumes.Count > 1)
        {
            string members = string.Join(' ', order.Volumes.Skip(1).Select(static v => $"{v.PoolId}/{v.Id}"));
            request.AddOption(MembersOption, members);
            request.Key += $"/{Digest(members)[..BackupChain.IdLength]}";
        }

        if (order.ExistingSnapshot != "")
        {
            request.AddOption(SnapshotOption, order.ExistingSnapshot);
            request.Key += $"@{Digest(order.ExistingSnapshot)[..BackupChain.IdLength]}";
        }

        if (order.IsFull)
        {
            request.AddOption(FullOption, "true");
        }

        return request;
    }

    /// <summary>The key includes the policy, so that the run never replaces a queued or failed manual backup.</summary>
    public static OperationRequest ForPolicy(BackupOrder order)
    {
        OperationRequest request = ForBackup(order);
        request.Key += $"/{order.Policy}";
        request.Successor = OperationSuccessor.Service;
        request.Expendable = true;
        return request;
    }

    /// <summary>The key makes a verification replace a failed one of the same backups.</summary>
    /// <param name="ids">The backups, or none for all.</param>
    public static OperationRequest ForVerification(string name, TargetRecord target, IReadOnlyCollection<string> ids)
    {
        BackupCatalog.RequireRepository(name, target);
        foreach (string id in ids)
        {
            BackupRepository.RequireValidId(id);
        }

        string list = string.Join(' ', ids.Distinct().Order(StringComparer.Ordinal));

        OperationRequest request = Create(OperationKind.BackupVerify, name, target);
        request.Backup = ids.Count == 1 ? list : "";
        request.Key = $"{name}/{Digest(list)}";
        request.AddOption(BackupsOption, list);
        return request;
    }

    /// <summary>The service's check of one chain. Its key never replaces a manual verification.</summary>
    public static OperationRequest ForCheck(ChainKey chain, TargetRecord target)
    {
        OperationRequest request = Create(OperationKind.BackupVerify, chain.Target, target);
        request.Backup = chain.Chain;
        request.Key = $"{chain.Target}/{chain.Chain}";
        request.Successor = OperationSuccessor.Service;
        request.Expendable = true;
        return request;
    }

    public static OperationRequest ForRestore(string name, TargetRecord target, string backup)
    {
        OperationRequest request = Create(OperationKind.BackupRestore, name, target);
        request.Backup = backup;
        return request;
    }

    public static bool IsFull(OperationRequest request) => request.FindOption(FullOption) is not null;

    public static string GetExistingSnapshot(OperationRequest request) => request.FindOption(SnapshotOption) ?? "";

    /// <summary>Returns the volume of a request, followed by the other members of its group.</summary>
    /// <exception cref="BackupException">The request is malformed.</exception>
    public static List<OperationVolume> GetVolumes(OperationRequest request)
    {
        List<OperationVolume> volumes = [request.Volume ?? throw CreateMalformed()];
        foreach (string member in request.FindOption(MembersOption)?.Split(' ') ?? [])
        {
            string[] parts = member.Split('/');
            if (parts.Length != 2 || !long.TryParse(parts[0], CultureInfo.InvariantCulture, out long pool))
            {
                throw CreateMalformed();
            }

            volumes.Add(new OperationVolume { Pool = pool, Id = parts[1] });
        }

        return volumes;
    }

    public static string[] GetVerifiedIds(OperationRequest request) =>
        request.FindOption(BackupsOption)?.Split(' ', StringSplitOptions.RemoveEmptyEntries) ?? [];

    /// <summary>Throws unless the record that has the name of a request's target is still the same target.</summary>
    public static void RequireSameTarget(OperationRequest request, TargetRecord target)
    {
        if (request.FindOption(TargetIdOption) != target.Id)
        {
            throw new BackupException(
                ErrorCode.ConcurrentChange,
                $"the name '{request.BackupTarget}' now refers to another target; repeat the command to use that one"
            );
        }
    }

    /// <exception cref="BackupException">The order is invalid, or its target does not support it.</exception>
    public static void RequireValid(BackupOrder order)
    {
        if (order.Volumes.Count > GroupBackup.MaxVolumes)
        {
            throw new BackupException(
                ErrorCode.LimitExceeded,
                $"the group has {order.Volumes.Count} volumes, but at most {GroupBackup.MaxVolumes} are allowed"
            );
        }

        if (order.Chains.Distinct().Count() < order.Chains.Count)
        {
            throw new BackupException(ErrorCode.InvalidArgument, "a volume is named twice");
        }

        if (BackupCatalog.IsCluster(order.Record) && order.IsFull)
        {
            throw new BackupException(
                ErrorCode.InvalidArgument,
                $"target '{order.Target}' is a cluster; for a full copy, remove the standby there and omit --full"
            );
        }

        if (BackupCatalog.IsCluster(order.Record) && order.ExistingSnapshot != "")
        {
            throw new BackupException(
                ErrorCode.NotSupported,
                $"target '{order.Target}' is a cluster, whose standby follows the present content; omit the snapshot"
            );
        }
    }

    private static OperationRequest ForBucket(BackupOrder order, BucketRecord bucket)
    {
        BucketSources.RequireSupported(order.Target, order.Record);

        OperationRequest request = Create(OperationKind.Backup, order.Target, order.Record);
        request.Key = $"{order.Target}/{BucketPath.GetChainId(bucket)}";
        request.AddOption(OperationRequest.BucketOption, BucketPath.Format(bucket));
        if (order.IsFull)
        {
            request.AddOption(FullOption, "true");
        }

        return request;
    }

    private static BackupException CreateMalformed() =>
        new(ErrorCode.InvalidArgument, "the operation does not name its volumes");

    private static string Digest(string text) =>
        Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(text)));

    private static OperationRequest Create(OperationKind kind, string name, TargetRecord target)
    {
        OperationRequest request = new() { Kind = kind, BackupTarget = name };
        request.AddOption(TargetIdOption, target.Id);
        return request;
    }
}
