using Cairn.Maps;
using Cairn.Maps.Snapshots;

namespace Cairn.Admin.Volumes;

/// <summary>The name of a volume or of one of its snapshots: POOL/NAME or POOL/NAME@SNAPSHOT.</summary>
public sealed record VolumePath(string Pool, string Name, string? Snapshot = null)
{
    /// <summary>The volume, without the snapshot.</summary>
    public VolumePath Volume => new(Pool, Name);

    /// <summary>Parses a path, and returns null if it is invalid.</summary>
    public static VolumePath? Parse(string text) =>
        text.Split('@', 2) is ([_] or [_, { Length: > 0 }]) and var parts
        && parts[0].Split('/') is [{ Length: > 0 } pool, { Length: > 0 } name]
            ? new VolumePath(pool, name, parts.ElementAtOrDefault(1))
            : null;

    /// <summary>Formats the path.</summary>
    public override string ToString() => Snapshot is null ? $"{Pool}/{Name}" : $"{Pool}/{Name}@{Snapshot}";
}
