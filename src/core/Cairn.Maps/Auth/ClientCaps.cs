using System.Collections.Immutable;

namespace Cairn.Maps.Auth;

/// <summary>
/// The capabilities of one client, as the administrator wrote them: <c>mon 'allow r' osd 'allow rw pool=x'</c>.
/// </summary>
/// <remarks>
/// Capabilities are part of the OSDMap, so OSDs can check them without a lookup. Removing one takes effect at an epoch,
/// like a blocklist entry. A client's certificate proves its identity. Daemons need no capabilities. Source: Ceph
/// documentation, "User management".
/// </remarks>
/// <param name="Mon">The monitor capabilities. An empty string grants nothing.</param>
/// <param name="Osd">The OSD capabilities. An empty string grants nothing.</param>
public sealed record ClientCaps(string Mon, string Osd)
{
    /// <summary>
    /// The client that grants capabilities to others. It has all capabilities unless the map restricts them.
    /// </summary>
    public const string Administrator = "client.admin";

    /// <summary>The client of the backup service. While it exists, the monitors expect its reports.</summary>
    public const string BackupService = "client.cairn-backup";

    /// <summary>The client that all S3 gateways authenticate as.</summary>
    public const string S3Gateway = "client.s3";

    private const string AllowAll = "allow *";

    public static ClientCaps None { get; } = new("", "");

    /// <summary>The capabilities of a host that can use only the volumes that are published to it.</summary>
    public static ClientCaps VolumeHost { get; } = new("profile volume-host", "profile volume-host");

    internal static ClientCaps All { get; } = new(AllowAll, AllowAll);

    /// <summary>
    /// Returns a client's capabilities. An entity that is not listed in the map has none, except for the administrator.
    /// </summary>
    public static ClientCaps Get(OsdMap map, string entity)
    {
        if (map.Auth.TryGetValue(entity, out ClientCaps? caps))
        {
            return caps;
        }

        return entity == Administrator ? All : None;
    }

    public static bool Exists(OsdMap map, string entity) => entity == Administrator || map.Auth.ContainsKey(entity);

    /// <summary>Splits a mon or osd capability into its clauses, each with single spaces between its words.</summary>
    public static IEnumerable<string> ListGrants(string caps)
    {
        StringSplitOptions withoutBlanks = StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries;
        foreach (string clause in caps.Split([',', ';'], withoutBlanks))
        {
            // A null separator splits at any white space.
            string[] words = clause.Split((char[]?)null, withoutBlanks);
            yield return string.Join(' ', words);
        }
    }

    /// <summary>Returns the clauses of a mon or osd capability that name a pool.</summary>
    public static IEnumerable<string> SelectGrantsForPool(string caps, string pool) =>
        ListGrants(caps).Where(clause => GetPool(clause) == pool);

    /// <summary>Returns the pool that a clause names, or null if it names none.</summary>
    private static string? GetPool(string clause)
    {
        // Every profile that names a pool is valid in an osd capability, so one syntax covers both kinds.
        GrantParser.TryParse(clause, allowRestrictions: true, out ImmutableArray<Grant> grants, out _);
        return grants.FirstOrDefault()?.Pool;
    }
}
