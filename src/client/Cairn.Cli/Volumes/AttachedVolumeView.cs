using Cairn.Cli.Shell;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>A volume that is attached to this host as a block device, for display.</summary>
/// <param name="Path">The stable path, /dev/cairn/POOL/NAME.</param>
/// <param name="Device">The device node, /dev/nbdN.</param>
/// <param name="Shared">Whether other hosts may write to the volume concurrently.</param>
/// <param name="State">"ok", or a description of the problem.</param>
/// <param name="Code">The error code for the state, or null if there is none.</param>
internal sealed record AttachedVolumeView(
    string Volume, string Path, string Device, long Size, bool ReadOnly, bool Shared, string State, string? Code)
{
    public static AttachedVolumeView From(VolumeAttachment attached) => new(
        attached.Volume, attached.Path, attached.Device, attached.Size, attached.IsReadOnly, attached.IsShared,
        attached.Problem.Length > 0 ? attached.Problem : "ok", attached.ProblemCode);

    public static void WriteTable(TextWriter output, IReadOnlyList<AttachedVolumeView> volumes)
    {
        TextTable table = new TextTable("PATH", "DEVICE", "SIZE", "MODE", "STATE").AlignRight(2);
        foreach (AttachedVolumeView volume in volumes)
        {
            string size = volume.Size > 0 ? UnitFormatter.FormatBytes(volume.Size) : "-";
            string mode = volume.ReadOnly ? "read-only" : volume.Shared ? "shared" : "read-write";
            table.AddRow(volume.Path, volume.Device, size, mode, volume.State);
        }

        table.Write(output);
    }
}
