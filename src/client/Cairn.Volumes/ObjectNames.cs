using System.Globalization;
using Cairn.Client;
using Cairn.Maps.Namespaces;

namespace Cairn.Volumes;

/// <summary>Locates the objects of a volume.</summary>
internal static class ObjectNames
{
    public static PoolContext GetContext(PoolContext pool, string id) => pool.WithNamespace(VolumeNamespace.GetName(id));

    public static string Get(long number) => number.ToString("x16", CultureInfo.InvariantCulture);

    public static string[] GetRange(long first, int count) => [.. Enumerable.Range(0, count).Select(i => Get(first + i))];
}
