namespace Cairn.Cli.Volumes;

/// <summary>What a volume path on the command line may name.</summary>
internal enum VolumePathKind
{
    /// <summary>Only POOL/NAME.</summary>
    Volume,

    /// <summary>Only POOL/NAME@SNAPSHOT.</summary>
    Snapshot,

    /// <summary>Either form.</summary>
    VolumeOrSnapshot,
}
