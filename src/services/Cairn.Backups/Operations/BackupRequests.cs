using System.Security.Cryptography;
using System.Text;
using Cairn.Backups.Verification;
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

    /// <exception cref="BackupException">A full backup to a cluster was requested.</exception>
    public static OperationRequest ForBackup(string name, TargetRecord target, VolumeInfo volume, bool isFull)
    {
        bool isMirror = BackupCatalog.IsCluster(target);
        if (isMirror && isFull)
        {
            throw new BackupException(
                ErrorCode.InvalidArgument,
                $"target '{name}' is a cluster; for a full copy, remove the standby there and omit --full"
            );
        }

        OperationRequest request = Create(isMirror ? OperationKind.Mirror : OperationKind.Backup, name, target);
        request.Volume = new OperationVolume { Pool = volume.PoolId, Id = volume.Id };
        request.Key = $"{name}/{volume.OriginalId}";
        if (isFull)
        {
            request.AddOption(FullOption, "true");
        }

        return request;
    }

    /// <summary>The key includes the policy, so that the run never replaces a queued or failed manual backup.</summary>
    public static OperationRequest ForPolicy(string policy, string name, TargetRecord target, VolumeInfo volume)
    {
        OperationRequest request = ForBackup(name, target, volume, isFull: false);
        request.Key += $"/{policy}";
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
        byte[] digest = SHA256.HashData(Encoding.ASCII.GetBytes(list));

        OperationRequest request = Create(OperationKind.BackupVerify, name, target);
        request.Backup = ids.Count == 1 ? list : "";
        request.Key = $"{name}/{Convert.ToHexStringLower(digest)}";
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

    private static OperationRequest Create(OperationKind kind, string name, TargetRecord target)
    {
        OperationRequest request = new() { Kind = kind, BackupTarget = name };
        request.AddOption(TargetIdOption, target.Id);
        return request;
    }
}
