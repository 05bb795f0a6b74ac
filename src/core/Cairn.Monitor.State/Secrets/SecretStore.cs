using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;

namespace Cairn.Monitor.State.Secrets;

/// <summary>
/// The secrets of OSDs, clients and services. They are not part of the map. Each is returned only to its owner, or in
/// the case of a service, as <see cref="ServiceKeyOwner.IsAccessibleTo"/> decides.
/// </summary>
public sealed class SecretStore
{
    /// <summary>
    /// The owner of the recovery keys that the monitors hold from a recovery until all OSDs have new disk keys. No
    /// entity has this name.
    /// </summary>
    public const string Monitors = "mon";

    /// <summary>The name of the current key of a <see cref="ServiceKeyOwner"/>.</summary>
    internal const string ServiceKeyName = "key";

    private static readonly ImmutableSortedDictionary<string, Secret> NoSecrets = ImmutableSortedDictionary.Create<
        string,
        Secret
    >(StringComparer.Ordinal);

    private readonly ImmutableSortedDictionary<string, ImmutableSortedDictionary<string, Secret>> _owners;

    private SecretStore(ImmutableSortedDictionary<string, ImmutableSortedDictionary<string, Secret>> owners) =>
        _owners = owners;

    public static SecretStore Empty { get; } =
        new(
            ImmutableSortedDictionary.Create<string, ImmutableSortedDictionary<string, Secret>>(StringComparer.Ordinal)
        );

    public IEnumerable<Secret> All => _owners.Values.SelectMany(static secrets => secrets.Values);

    public static SecretStore Create(IEnumerable<Secret> secrets) =>
        secrets.Aggregate(Empty, static (store, secret) => store.With(secret));

    /// <summary>Returns an entity's secrets by name.</summary>
    public ImmutableSortedDictionary<string, Secret> Of(string owner) => _owners.GetValueOrDefault(owner, NoSecrets);

    /// <summary>Returns a service's key, or null if it has none.</summary>
    public Secret? FindServiceKey(ServiceKeyOwner owner) => Of(owner.Name).GetValueOrDefault(ServiceKeyName);

    /// <summary>Returns the keys of a service that lockouts have replaced.</summary>
    public IEnumerable<Secret> GetRetiredServiceKeys(ServiceKeyOwner owner) =>
        Of(owner.Name).Values.Where(static secret => secret.Name != ServiceKeyName);

    public SecretStore With(Secret secret) =>
        new(_owners.SetItem(secret.Owner, Of(secret.Owner).SetItem(secret.Name, secret)));

    public SecretStore Without(string owner) => _owners.ContainsKey(owner) ? new(_owners.Remove(owner)) : this;

    public SecretStore Without(string owner, string name)
    {
        ImmutableSortedDictionary<string, Secret> remaining = Of(owner).Remove(name);
        return remaining.IsEmpty ? Without(owner) : new SecretStore(_owners.SetItem(owner, remaining));
    }

    /// <summary>
    /// Lists the encrypted OSDs that have not finished replacing their disk keys. An OSD removes its old key last.
    /// </summary>
    public IEnumerable<OsdId> GetOsdsWithOldKeys(OsdMap map) =>
        map.Encryption.EncryptedOsds.Select(static id => new OsdId(id)).Where(osd => !HasOnlyCurrentKey(map, osd));

    /// <summary>Lists the clients that have secrets.</summary>
    internal IEnumerable<string> GetClients() =>
        _owners.Keys.Where(static owner => owner.StartsWith("client.", StringComparison.Ordinal));

    internal int CountClientSecrets() => GetClients().Sum(client => Of(client).Count);

    private bool HasOnlyCurrentKey(OsdMap map, OsdId osd)
    {
        ImmutableSortedDictionary<string, Secret> keys = Of($"{osd}");
        if (keys.Count != 1)
        {
            return false;
        }

        string name = keys.Keys.First();
        return DiskKeyName.Parse(name)?.Epoch == map.Encryption.KeyEpoch;
    }
}
