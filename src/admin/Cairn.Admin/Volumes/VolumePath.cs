namespace Cairn.Admin.Volumes;

/// <summary>The name of a volume or of one of its snapshots: POOL/NAME or POOL/NAME@SNAPSHOT.</summary>
public sealed record VolumePath(string Pool, string Name, string? Snapshot = null)
{
    /// <summary>The volume, without the snapshot.</summary>
    public VolumePath Volume => new(Pool, Name);

    /// <summary>Parses a path, and returns null if it is invalid.</summary>
    public static VolumePath? Parse(string text)
    {
        string[] volumeAndSnapshot = text.Split('@', 2);
        string? snapshot = volumeAndSnapshot.ElementAtOrDefault(1);
        if (snapshot is "")
        {
            return null;
        }

        string[] poolAndName = volumeAndSnapshot[0].Split('/');
        if (poolAndName.Length != 2 || poolAndName.Any(string.IsNullOrEmpty))
        {
            return null;
        }

        return new VolumePath(Pool: poolAndName[0], Name: poolAndName[1], snapshot);
    }

    /// <summary>Formats the path.</summary>
    public override string ToString() => Snapshot is null ? $"{Pool}/{Name}" : $"{Pool}/{Name}@{Snapshot}";
}
