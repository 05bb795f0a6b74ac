using System.Security.Cryptography;
using System.Text;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Wire;

namespace Cairn.Backups;

/// <summary>
/// Decides which targets and policies are in effect. The service can write their records, so a record counts only if
/// the cluster map lists its digest.
/// </summary>
internal sealed class BackupApprovals(OsdMap map)
{
    private readonly CatalogTrust? _trust = ServiceKeyOwner.Backup.FindTrust(map);

    /// <summary>Whether approvals are required. The records of release 0.1 have none until they are adopted.</summary>
    public bool IsAdopted => _trust is not null;

    /// <summary>
    /// Returns the digest of a target. It covers the sealed secrets, but not the ID, which grants nothing.
    /// </summary>
    public static ByteString GetDigest(string name, TargetRecord target) =>
        Hash($"target {name}", new TargetRecord(target) { Id = "" });

    /// <summary>Returns the digest of a policy. It does not cover the ID, which grants nothing.</summary>
    public static ByteString GetDigest(string name, PolicyRecord policy) =>
        Hash($"policy {name}", new PolicyRecord(policy) { Id = "" });

    public bool Includes(string name, TargetRecord target) =>
        _trust is null || _trust.Targets.Contains(GetDigest(name, target));

    public bool Includes(string name, PolicyRecord policy) =>
        _trust is null || _trust.Policies.Contains(GetDigest(name, policy));

    /// <summary>Returns why a policy must not run, or null if it and its target are approved.</summary>
    public string? GetSuspensionReason(BackupConfig config, string name, PolicyRecord policy)
    {
        if (!Includes(name, policy))
        {
            return "the policy is not approved; run 'cairn secret check'";
        }

        TargetRecord? target = config.Targets.GetValueOrDefault(policy.Target);
        if (target is null || !Includes(policy.Target, target))
        {
            return "its target is not approved; run 'cairn secret check'";
        }

        return null;
    }

    /// <summary>Returns the approvals whose records do not exist, for example because a command was killed.</summary>
    public IEnumerable<ByteString> FindUnused(BackupConfig config)
    {
        if (_trust is null)
        {
            return [];
        }

        IEnumerable<ByteString> targets = config.Targets.Select(static entry => GetDigest(entry.Key, entry.Value));
        IEnumerable<ByteString> policies = config.Policies.Select(static entry => GetDigest(entry.Key, entry.Value));
        return _trust.Targets.Concat(_trust.Policies).Except(targets.Concat(policies));
    }

    private static ByteString Hash(string label, IMessage record)
    {
        // The label is hashed first, so that its end cannot be confused with the start of the record.
        byte[] labelHash = SHA256.HashData(Encoding.UTF8.GetBytes(label));
        byte[] hash = SHA256.HashData([.. labelHash, .. record.ToByteArray()]);
        return ByteString.CopyFrom(hash, 0, ServiceKeyOwner.DigestBytes);
    }
}
