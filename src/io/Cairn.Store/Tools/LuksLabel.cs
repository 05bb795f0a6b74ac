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
    public static string[] GetFormatOptions(StoreIdentity owner, bool isFast)
    {
        string role = isFast ? "db" : "data";
        return [$"--subsystem=cairn:{owner.Fsid}", $"--label=osd.{owner.OsdId}-{role}-{owner.OsdUuid:N}"];
    }

    /// <summary>
    /// Reads a store's identity from a LUKS2 header, whose subsystem is "cairn:FSID", and whose label is
    /// "osd.ID-data-UUID" or "osd.ID-db-UUID".
    /// </summary>
    /// <param name="header">The first block of a device.</param>
    /// <returns>Null if that is not a LUKS2 header with such a label.</returns>
    internal static DiskContent? Parse(ReadOnlySpan<byte> header)
    {
        if (!header.StartsWith(LuksDevice.Magic))
        {
            return null;
        }

        string[] subsystem = ReadField(header, SubsystemOffset).Split(':');
        if (subsystem is not ["cairn", string fsidText] || !Guid.TryParse(fsidText, out Guid fsid))
        {
            return null;
        }

        string[] label = ReadField(header, LabelOffset).Split('.', '-');
        if (label is not ["osd", string idText, string role, string uuidText])
        {
            return null;
        }

        if (role is not ("data" or "db"))
        {
            return null;
        }

        if (!int.TryParse(idText, CultureInfo.InvariantCulture, out int id) || !Guid.TryParse(uuidText, out Guid uuid))
        {
            return null;
        }

        DiskContentKind kind = role == "db" ? DiskContentKind.WalAndIndex : DiskContentKind.Store;
        return new DiskContent(kind, new StoreIdentity(fsid, uuid, id)) { IsEncrypted = true };
    }

    private static string ReadField(ReadOnlySpan<byte> header, int offset) =>
        Encoding.ASCII.GetString(header.Slice(offset, FieldBytes)).TrimEnd('\0');
}
