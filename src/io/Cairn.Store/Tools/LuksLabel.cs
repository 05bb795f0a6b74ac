using System.Globalization;
using System.Text;
using Cairn.Linux;

namespace Cairn.Store.Tools;

/// <summary>
/// Identifies an encrypted device while it is locked. The subsystem in its LUKS2 header is "cairn:FSID", and the label
/// is "osd.ID-data-UUID" or "osd.ID-db-UUID".
/// </summary>
/// <remarks>Source: LUKS2 On-Disk Format Specification, section 2.1.</remarks>
public static class LuksLabel
{
    private const int LabelOffset = 24;
    private const int SubsystemOffset = 208;
    private const int FieldBytes = 48;

    /// <summary>Returns the options of 'cryptsetup luksFormat' that write the label.</summary>
    public static string[] GetFormatOptions(StoreIdentity owner, bool isFast) =>
        [$"--subsystem=cairn:{owner.Fsid}", $"--label=osd.{owner.OsdId}-{(isFast ? "db" : "data")}-{owner.OsdUuid:N}"];

    /// <param name="header">The first block of a device.</param>
    /// <returns>Null if that is not a LUKS2 header with such a label.</returns>
    internal static DiskContent? Parse(ReadOnlySpan<byte> header) =>
        header.StartsWith(LuksDevice.Magic)
        && ReadField(header, SubsystemOffset).Split(':') is ["cairn", var cluster]
        && Guid.TryParse(cluster, out Guid fsid)
        && ReadField(header, LabelOffset).Split('.', '-') is ["osd", var number, ("data" or "db") and var role, var osd]
        && int.TryParse(number, CultureInfo.InvariantCulture, out int id)
        && Guid.TryParse(osd, out Guid uuid)
            ? new(role == "db" ? DiskContentKind.WalAndIndex : DiskContentKind.Store, new StoreIdentity(fsid, uuid, id))
            {
                IsEncrypted = true,
            }
            : null;

    private static string ReadField(ReadOnlySpan<byte> header, int offset) =>
        Encoding.ASCII.GetString(header.Slice(offset, FieldBytes)).TrimEnd('\0');
}
