using Cairn.Client;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;

namespace Cairn.Volumes;

/// <summary>Locates the objects of a volume.</summary>
internal static class ObjectNames
{
    public static PoolContext GetContext(PoolContext pool, string id) =>
        pool.WithNamespace(VolumeNamespace.GetName(id));

    public static string Get(long number) => VolumeNamespace.GetObjectName(number);

    /// <summary>
    /// Accepts only the names of objects that a volume can have. A host can write any name into the volume's namespace.
    /// </summary>
    /// <remarks>
    /// The current size is not the limit: a restore also removes what an interrupted job has written beyond it.
    /// </remarks>
    public static bool TryParse(string name, int objectSize, out long number)
    {
        if (!VolumeNamespace.TryParseObjectName(name, out number))
        {
            return false;
        }

        ulong maxObjects = VolumeNames.MaxSize / (ulong)objectSize;
        return (ulong)number < maxObjects;
    }

    public static string[] GetRange(long first, int count) =>
        [.. Enumerable.Range(0, count).Select(i => Get(first + i))];
}
