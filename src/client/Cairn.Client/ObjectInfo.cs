using Cairn.Common;
using Cairn.Objects;

namespace Cairn.Client;

/// <summary>The metadata of an object.</summary>
/// <param name="Size">The size of the data in bytes.</param>
/// <param name="Modified">The time of the last write, by the clock of the primary OSD that handled it.</param>
/// <param name="Version">The object's version.</param>
public readonly record struct ObjectInfo(long Size, DateTimeOffset Modified, ObjectVersion Version)
{
    internal ObjectInfo(ObjectStat stat)
        : this((long)stat.Size, Timestamp.FromUnixMs(stat.ModifiedUnixMs), new(stat.Version)) { }
}
