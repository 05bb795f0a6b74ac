using Cairn.Cli.Shell;
using Cairn.Hosting.Wire;

namespace Cairn.Cli.Volumes;

/// <summary>A volume that is a disk of this host, as commands show it.</summary>
/// <param name="Path">/dev/cairn/POOL/NAME</param>
/// <param name="Device">/dev/nbdN</param>
/// <param name="Shared">Other hosts may write it at the same time.</param>
/// <param name="State">"ok", or what is wrong.</param>
/// <param name="Code">The error code for the state, or null if there is none.</param>
internal sealed record AttachedView(
    string Volume, string Path, string Device, long Size, bool ReadOnly, bool Shared, string State, string? Code)
{
    public static AttachedView Of(AttachedVolume attached)
    {
        string state = attached.Trouble.Length > 0 ? attached.Trouble : "ok";
        string? code = ErrorCodes.FromNumber(attached.ErrorNumber)?.Name();
        return new AttachedView(
            attached.Volume, attached.Path, attached.Device, (long)attached.Size, attached.ReadOnly, attached.Shared, state, code);
    }

    public static void WriteTable(TextWriter output, IReadOnlyList<AttachedView> volumes)
    {
        TextTable table = new TextTable("PATH", "DEVICE", "SIZE", "MODE", "STATE").Right(2);
        foreach (AttachedView volume in volumes)
        {
            string size = volume.Size > 0 ? Units.Bytes(volume.Size) : "-";
            string mode = volume.ReadOnly ? "read-only" : volume.Shared ? "shared" : "read-write";
            table.Add(volume.Path, volume.Device, size, mode, volume.State);
        }

        table.Write(output);
    }
}
