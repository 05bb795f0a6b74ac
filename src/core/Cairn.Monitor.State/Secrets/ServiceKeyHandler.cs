using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.Applying;
using Google.Protobuf;

namespace Cairn.Monitor.State.Secrets;

/// <summary>
/// Stores the keys that seal the secrets in the catalogs of S3 and of backups, and which records of those catalogs are
/// in effect.
/// </summary>
/// <remarks>
/// Only a lockout replaces such a key, and only a monitor recovery can lose it. Unlike other secrets, it needs no
/// recovery key, and does not count toward any limit. Release 0.1 had none of these commands, so they apply at every
/// level.
/// </remarks>
internal static class ServiceKeyHandler
{
    /// <summary>
    /// The number of approved targets, and that of policies, is limited because every full map lists them.
    /// </summary>
    private const int MaxApprovals = 4096;

    /// <summary>Stores a service's key. Several clients may propose one at once, and the first one wins.</summary>
    public static ChangeResult Create(Draft draft, ServiceKeyCreate command)
    {
        ServiceKeyOwner? owner = ServiceKeyOwner.Find(command.Owner);
        if (owner is null)
        {
            return RefuseUnknownOwner();
        }

        if (command.Key.Length != ServiceKeyOwner.KeyBytes)
        {
            return RefuseKeyLength();
        }

        if (draft.Secrets.FindServiceKey(owner) is not null)
        {
            return ChangeResult.Ok($"{owner.Name} already has a key");
        }

        StoreKey(draft, owner, command.Key);
        return ChangeResult.Ok($"created the key of {owner.Name}");
    }

    /// <summary>
    /// Replaces a service's key, and suspends all S3 access keys and buckets, or all backup targets. Policies stay
    /// approved, because they send data only to targets.
    /// </summary>
    public static ChangeResult LockOut(Draft draft, ServiceLockOut command)
    {
        ServiceKeyOwner? owner = ServiceKeyOwner.Find(command.Owner);
        if (owner is null)
        {
            return RefuseUnknownOwner();
        }

        if (command.Key.Length != ServiceKeyOwner.KeyBytes)
        {
            return RefuseKeyLength();
        }

        CatalogTrust trust = owner.FindTrust(draft.Map)?.Clone() ?? new CatalogTrust();
        if (command.LockoutId == 0 || command.LockoutId == trust.LockoutId)
        {
            return ChangeResult.Invalid("a lockout needs a new ID that is not 0");
        }

        // The old key may seal the only copy of a target's encryption key. No S3 secret is worth keeping.
        Secret? oldKey = draft.Secrets.FindServiceKey(owner);
        if (oldKey is not null && owner == ServiceKeyOwner.Backup)
        {
            draft.Secrets = draft.Secrets.With(new Secret(oldKey) { Name = $"retired-{command.LockoutId:x16}" });
        }

        StoreKey(draft, owner, command.Key);

        trust.Targets.Clear();
        trust.LockoutId = command.LockoutId;
        trust.IsUnderReview = true;
        StoreTrust(draft, owner, trust);
        return ChangeResult.Ok($"replaced the key of {owner.Name}");
    }

    /// <summary>Approves records of a catalog, and withdraws the approval of others.</summary>
    public static ChangeResult Approve(Draft draft, ServiceApprove command)
    {
        ServiceKeyOwner? owner = ServiceKeyOwner.Find(command.Owner);
        if (owner is null)
        {
            return RefuseUnknownOwner();
        }

        if (command.Targets.Concat(command.Policies).Any(static digest => digest.Length != ServiceKeyOwner.DigestBytes))
        {
            return ChangeResult.Invalid($"the digest of a record must have {ServiceKeyOwner.DigestBytes} bytes");
        }

        // An adoption that was delayed until after a lockout must not approve the records that it had read before.
        CatalogTrust? current = owner.FindTrust(draft.Map);
        if (command.Adopts && current is not null)
        {
            return ChangeResult.Ok($"the catalog of {owner.Name} has already been adopted");
        }

        // Until the adoption, all records are in effect. Approving only these would suspend the others.
        if (!command.Adopts && current is null)
        {
            return ChangeResult.Ok($"the catalog of {owner.Name} has not been adopted yet");
        }

        CatalogTrust trust = current?.Clone() ?? new CatalogTrust();
        Update(trust.Targets, command.Targets, command.Withdrawn);
        Update(trust.Policies, command.Policies, command.Withdrawn);
        if (trust.Targets.Count > MaxApprovals || trust.Policies.Count > MaxApprovals)
        {
            return ChangeResult.Refused(
                ErrorCode.LimitExceeded,
                $"cannot approve more than {MaxApprovals} backup targets or policies; "
                    + "remove some, and run 'cairn secret check'"
            );
        }

        StoreTrust(draft, owner, trust);
        return ChangeResult.Ok($"updated the approved records of {owner.Name}");
    }

    /// <summary>
    /// Whether a client that is not an administrator can send an approval. A target makes administrators' commands and
    /// the monitors' workers access its URL or path, so a manager can approve only policies. The service can approve
    /// nothing, but an S3 gateway can declare that it has converted the catalog, which only restricts it.
    /// </summary>
    public static bool CanApprove(OsdMap map, string client, ServiceApprove command)
    {
        ServiceKeyOwner? owner = ServiceKeyOwner.Find(command.Owner);
        if (owner is null || !owner.IsAccessibleTo(map, client) || command.Targets.Count > 0)
        {
            return false;
        }

        if (owner == ServiceKeyOwner.S3)
        {
            return command.Policies.Count == 0;
        }

        return client != owner.Client && !command.Adopts;
    }

    /// <summary>
    /// Ends the reports of a lost key and of a lockout, once the client has found that all records are usable.
    /// </summary>
    public static ChangeResult ClearLoss(Draft draft, ServiceKeyClearLoss command)
    {
        ServiceKeyOwner? owner = ServiceKeyOwner.Find(command.Owner);
        if (owner is null)
        {
            return RefuseUnknownOwner();
        }

        CatalogTrust? trust = owner.FindTrust(draft.Map);
        if (trust is not null && trust.LockoutId == command.LockoutId)
        {
            StoreTrust(draft, owner, new CatalogTrust(trust) { IsUnderReview = false });
        }

        draft.Map = draft.Map.WithEncryption(policy => policy.LostServiceKeys.Remove(owner.Name));

        // Unless the service has a new key, the map forgets that it had one, so the next recovery does not miss it.
        if (draft.Secrets.FindServiceKey(owner) is null)
        {
            SecretHandler.RemoveAll(draft, owner.Name);
        }

        return ChangeResult.Ok($"no secret of {owner.Name} needs a lost key");
    }

    private static void StoreKey(Draft draft, ServiceKeyOwner owner, ByteString key)
    {
        Secret secret = new()
        {
            Owner = owner.Name,
            Name = SecretStore.ServiceKeyName,
            Value = key,
        };
        draft.Secrets = draft.Secrets.With(secret);
        SecretHandler.RecordUpdate(draft, owner.Name);
    }

    private static void StoreTrust(Draft draft, ServiceKeyOwner owner, CatalogTrust trust) =>
        draft.Map = draft.Map.WithEncryption(policy => policy.Catalogs[owner.Name] = trust);

    private static void Update(IList<ByteString> digests, IList<ByteString> added, IList<ByteString> withdrawn)
    {
        ByteString[] remaining = [.. digests.Union(added).Except(withdrawn)];
        digests.Clear();
        foreach (ByteString digest in remaining)
        {
            digests.Add(digest);
        }
    }

    private static ChangeResult RefuseKeyLength() =>
        ChangeResult.Invalid($"a service key must have {ServiceKeyOwner.KeyBytes} bytes");

    private static ChangeResult RefuseUnknownOwner() =>
        ChangeResult.Invalid("the command does not name a service that has a key");
}
