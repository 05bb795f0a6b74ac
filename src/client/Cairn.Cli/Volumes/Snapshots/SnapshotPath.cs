using System.CommandLine;

namespace Cairn.Cli.Volumes.Snapshots;

/// <summary>The name of a volume or a snapshot: POOL/NAME or POOL/NAME@SNAPSHOT.</summary>
internal sealed record SnapshotPath(VolumePath Volume, string? Snapshot)
{
    public static SnapshotPath? Parse(string text) => text.Split('@', 2) switch
    {
        [var volume] => VolumePath.Parse(volume) is { } path ? new SnapshotPath(path, null) : null,
        [var volume, { Length: > 0 } snapshot] => VolumePath.Parse(volume) is { } path ? new SnapshotPath(path, snapshot) : null,
        _ => null,
    };

    /// <param name="needsSnapshot">Whether the snapshot part is required.</param>
    public static Argument<SnapshotPath> CreateArgument(string name, string description, bool needsSnapshot = false) => new(name)
    {
        Description = description,
        CustomParser = result => ParseAll(result, needsSnapshot) is [var only] ? only : null!,
    };

    /// <summary>Creates an argument that takes one or more paths.</summary>
    public static Argument<SnapshotPath[]> CreateListArgument(string name, string description, bool needsSnapshot = false) => new(name)
    {
        Description = description,
        Arity = ArgumentArity.OneOrMore,
        CustomParser = result => ParseAll(result, needsSnapshot),
    };

    public override string ToString() => Snapshot is null ? $"{Volume}" : $"{Volume}@{Snapshot}";

    /// <summary>Parses the tokens of an argument, and reports an invalid one as a usage error.</summary>
    public static SnapshotPath[] ParseAll(System.CommandLine.Parsing.ArgumentResult result, bool needsSnapshot)
    {
        List<SnapshotPath> paths = [];
        foreach (string text in result.Tokens.Select(static t => t.Value))
        {
            if (Parse(text) is not { } path || (needsSnapshot && path.Snapshot is null))
            {
                result.AddError(needsSnapshot
                    ? $"invalid snapshot name '{text}': expected POOL/NAME@SNAPSHOT"
                    : $"invalid volume name '{text}': expected POOL/NAME or POOL/NAME@SNAPSHOT");
                return [];
            }

            paths.Add(path);
        }

        return [.. paths];
    }
}
