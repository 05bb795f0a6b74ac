using System.Collections.Immutable;
using Cairn.Maps.Wire;

namespace Cairn.Maps.Auth;

/// <summary>
/// A service that keeps secrets in its catalog, sealed with a key in the monitors. The service owns that key, and is
/// not an entity, so the key outlives the service's client.
/// </summary>
/// <param name="Name">The owner's name in the secret store.</param>
/// <param name="Client">The client that the service authenticates as.</param>
/// <param name="Pool">The pool that contains the catalog.</param>
/// <param name="Secrets">What the key protects, for messages.</param>
public sealed record ServiceKeyOwner(string Name, string Client, string Pool, string Secrets)
{
    /// <summary>The length of a service key.</summary>
    public const int KeyBytes = 32;

    /// <summary>The length of the digests in <see cref="CatalogTrust"/>.</summary>
    public const int DigestBytes = 16;

    public static ServiceKeyOwner S3 { get; } = new("service.s3", ClientCaps.S3Gateway, "s3", "the S3 secret keys");

    public static ServiceKeyOwner Backup { get; } =
        new("service.backup", ClientCaps.BackupService, "cairn-backup", "the credentials and keys of backup targets");

    public static ImmutableArray<ServiceKeyOwner> All { get; } = [Backup, S3];

    /// <summary>Returns the owner with a name, or null if there is none.</summary>
    public static ServiceKeyOwner? Find(string name) => All.FirstOrDefault(owner => owner.Name == name);

    /// <summary>
    /// Returns which records of the catalog are in effect. The object is shared, and must not be modified.
    /// </summary>
    /// <returns>
    /// Null until the catalog has been adopted. Until then, all records are in effect, as in release 0.1.
    /// </returns>
    public CatalogTrust? FindTrust(OsdMap map) => map.Encryption.Catalogs.GetValueOrDefault(Name);

    /// <summary>
    /// Whether a client can create and read the key: the service itself, an administrator, or a client that has been
    /// appointed to manage the service. Access to all pools is not enough, because ordinary clients often have that.
    /// </summary>
    public bool IsAccessibleTo(OsdMap map, string client)
    {
        ClientCaps caps = ClientCaps.Get(map, client);
        return IsAccessibleTo(client, MonCaps.Parse(caps.Mon), OsdCaps.Parse(caps.Osd));
    }

    internal bool IsAccessibleTo(string client, MonCaps mon, OsdCaps osd) =>
        client == Client || mon.Allows(Access.All) || osd.AllowsPoolByName(Access.Read | Access.Write, Pool);
}
