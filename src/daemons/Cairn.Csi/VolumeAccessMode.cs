using System.Diagnostics.CodeAnalysis;
using Cairn.Csi.Wire;
using Mode = Cairn.Csi.Wire.VolumeCapability.Types.AccessMode.Types.Mode;

namespace Cairn.Csi;

/// <summary>A volume capability that the driver supports.</summary>
/// <param name="FileSystem">"ext4", "xfs", an empty string if either will do, or null for a raw block device.</param>
/// <param name="IsReadOnly">Whether the volume is only read.</param>
/// <param name="IsShared">Whether several nodes may use the volume at the same time.</param>
/// <param name="IsForOnePod">Whether only one pod on the node may use the volume.</param>
internal sealed record VolumeAccessMode(string? FileSystem, bool IsReadOnly, bool IsShared, bool IsForOnePod)
{
    [MemberNotNullWhen(false, nameof(FileSystem))]
    public bool IsRawBlock => FileSystem is null;

    /// <summary>The smallest volume on which the file system can be created, with a journal.</summary>
    public long MinBytes =>
        FileSystem switch
        {
            null => 1,
            "xfs" => 300L << 20,
            _ => 16L << 20,
        };

    /// <summary>Converts a capability, or throws INVALID_ARGUMENT if it is not supported.</summary>
    public static VolumeAccessMode From(VolumeCapability? capability)
    {
        string? problem = GetProblem(capability);
        if (problem is not null)
        {
            throw Invalid(problem);
        }

        Mode mode = capability!.AccessMode.Mode;
        return new VolumeAccessMode(
            FileSystem: capability.Mount?.FsType,
            IsReadOnly: mode is Mode.SingleNodeReaderOnly or Mode.MultiNodeReaderOnly,
            IsShared: mode is Mode.MultiNodeReaderOnly or Mode.MultiNodeMultiWriter,
            IsForOnePod: mode is Mode.SingleNodeSingleWriter
        );
    }

    /// <summary>Checks whether the driver supports a requested combination of file system and access mode.</summary>
    /// <returns>Why the capability is not supported, or null if it is.</returns>
    public static string? GetProblem(VolumeCapability? capability)
    {
        if (capability is null || capability.AccessMode is null || !HasAccessType(capability))
        {
            return "a volume capability with an access type and mode is required";
        }

        Mode mode = capability.AccessMode.Mode;
        if (capability.Mount is not null)
        {
            if (capability.Mount.FsType is not ("" or "ext4" or "xfs"))
            {
                return $"file system '{capability.Mount.FsType}' is not supported; use ext4 or xfs";
            }

            if (mode == Mode.MultiNodeMultiWriter)
            {
                return "a file system that is written on several nodes would be destroyed; "
                    + "use ReadWriteOnce, or volumeMode: Block";
            }
        }

        return IsSupported(mode) ? null : $"access mode {mode} is not supported";
    }

    private static bool IsSupported(Mode mode)
    {
        bool isKnownMode = mode is > Mode.Unknown and <= Mode.SingleNodeMultiWriter;
        return isKnownMode && mode != Mode.MultiNodeSingleWriter;
    }

    private static bool HasAccessType(VolumeCapability capability) =>
        capability.Block is not null || capability.Mount is not null;
}
