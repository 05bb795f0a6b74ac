using Cairn.Csi.Wire;
using Mode = Cairn.Csi.Wire.VolumeCapability.Types.AccessMode.Types.Mode;

namespace Cairn.Csi;

/// <summary>A volume capability that the driver supports.</summary>
/// <param name="FileSystem">"ext4", "xfs", an empty string if either will do, or null for a raw block device.</param>
/// <param name="IsShared">Whether several nodes may use the volume at the same time.</param>
internal sealed record VolumeAccessMode(string? FileSystem, bool IsReadOnly, bool IsShared, bool IsForOnePod)
{
    /// <summary>The smallest volume on which the file system can be created, with a journal.</summary>
    public long MinBytes =>
        FileSystem switch
        {
            null => 1,
            "xfs" => 300L << 20,
            _ => 16L << 20,
        };

    public static VolumeAccessMode From(VolumeCapability? capability) =>
        GetProblem(capability) is { } problem
            ? throw Invalid(problem)
            : new(
                capability!.Mount?.FsType,
                capability.AccessMode.Mode is Mode.SingleNodeReaderOnly or Mode.MultiNodeReaderOnly,
                capability.AccessMode.Mode is Mode.MultiNodeReaderOnly or Mode.MultiNodeMultiWriter,
                capability.AccessMode.Mode is Mode.SingleNodeSingleWriter
            );

    /// <returns>Why the capability is not supported, or null if it is.</returns>
    public static string? GetProblem(VolumeCapability? capability) =>
        capability switch
        {
            null or { AccessMode: null } or { Block: null, Mount: null } =>
                "a volume capability with an access type and mode is required",
            { Mount.FsType: not ("" or "ext4" or "xfs") } =>
                $"file system '{capability.Mount.FsType}' is not supported; use ext4 or xfs",
            { Mount: not null, AccessMode.Mode: Mode.MultiNodeMultiWriter } =>
                "a file system that is written on several nodes would be destroyed; use ReadWriteOnce, or volumeMode: Block",
            { AccessMode.Mode: Mode.Unknown or Mode.MultiNodeSingleWriter or < 0 or > Mode.SingleNodeMultiWriter } =>
                $"access mode {capability.AccessMode.Mode} is not supported",
            _ => null,
        };
}
