using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Secrets;

/// <summary>Stores the keys that seal the secrets in the catalogs of S3 and of backups.</summary>
/// <remarks>
/// No command replaces or removes such a key, so only a monitor recovery can lose it. Unlike other secrets, it needs no
/// recovery key, and does not count toward any limit. Release 0.1 had neither command, so they apply at every level.
/// </remarks>
internal static class ServiceKeyHandler
{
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
            return ChangeResult.Invalid($"a service key must have {ServiceKeyOwner.KeyBytes} bytes");
        }

        if (draft.Secrets.FindServiceKey(owner) is not null)
        {
            return ChangeResult.Ok($"{owner.Name} already has a key");
        }

        Secret secret = new()
        {
            Owner = owner.Name,
            Name = SecretStore.ServiceKeyName,
            Value = command.Key,
        };
        draft.Secrets = draft.Secrets.With(secret);
        SecretHandler.RecordUpdate(draft, owner.Name);
        return ChangeResult.Ok($"created the key of {owner.Name}");
    }

    /// <summary>Ends the report of a lost key, once the client has found that no secret needs it anymore.</summary>
    public static ChangeResult ClearLoss(Draft draft, ServiceKeyClearLoss command)
    {
        ServiceKeyOwner? owner = ServiceKeyOwner.Find(command.Owner);
        if (owner is null)
        {
            return RefuseUnknownOwner();
        }

        draft.Map = draft.Map.WithEncryption(policy => policy.LostServiceKeys.Remove(owner.Name));

        // Unless the service has a new key, the map forgets that it had one, so the next recovery does not miss it.
        if (draft.Secrets.FindServiceKey(owner) is null)
        {
            SecretHandler.RemoveAll(draft, owner.Name);
        }

        return ChangeResult.Ok($"no secret of {owner.Name} needs a lost key");
    }

    private static ChangeResult RefuseUnknownOwner() =>
        ChangeResult.Invalid("the command does not name a service that has a key");
}
