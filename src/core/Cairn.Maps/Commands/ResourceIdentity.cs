using System.Globalization;
using Cairn.Common;

namespace Cairn.Maps.Commands;

/// <summary>
/// Defines what distinguishes a resource from a later one of the same name. The sender of a command and the monitors
/// both compute it from their maps.
/// </summary>
public static class ResourceIdentity
{
    /// <summary>The identity of a name that refers to nothing.</summary>
    public const string None = "";

    private const string OsdPrefix = "osd.";

    /// <summary>Returns a reference to what has the name in this map.</summary>
    public static ResourceReference Resolve(OsdMap map, ResourceKind kind, string name) =>
        new(name, Find(map, kind, name));

    /// <summary>Returns the identity of what has the name in this map, or <see cref="None"/>.</summary>
    public static string Find(OsdMap map, ResourceKind kind, string name) =>
        kind switch
        {
            ResourceKind.Pool => FindPool(map, name),
            ResourceKind.Osd => FindOsd(map, name),
            ResourceKind.Entity => FindEntity(map, name),
            _ => throw new ArgumentOutOfRangeException(nameof(kind)),
        };

    /// <summary>The ID alone is not enough, because recovered monitors can assign it again.</summary>
    private static string FindPool(OsdMap map, string name)
    {
        Pool? pool = map.FindPool(name);
        if (pool is null)
        {
            return None;
        }

        return string.Create(CultureInfo.InvariantCulture, $"{pool.Id}-{map.GetPoolIdentity(pool.Id):x16}");
    }

    private static string FindOsd(OsdMap map, string name)
    {
        if (!name.StartsWith(OsdPrefix, StringComparison.Ordinal))
        {
            return None;
        }

        if (!int.TryParse(name.AsSpan(OsdPrefix.Length), NumberStyles.None, provider: null, out int id))
        {
            return None;
        }

        OsdState? osd = map.GetOsd(new OsdId(id));
        return osd is null ? None : osd.Uuid.ToString();
    }

    /// <summary>
    /// An entity is identified by the oldest valid generation of its certificates, which never decreases. Removing the
    /// entity raises that number. So does revoking all its keys, after which someone else may hold the name too. Every
    /// name has an identity, because certificates can exist without an entry in the map.
    /// </summary>
    private static string FindEntity(OsdMap map, string name) =>
        map.Revocations.Generations.GetValueOrDefault(name).ToString(CultureInfo.InvariantCulture);
}
