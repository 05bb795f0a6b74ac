using System.Text.Json;
using Cairn.Store;
using Cairn.Store.Tools;

namespace Cairn.Osd.Disks;

/// <summary>
/// Writes the output of <c>cairn-osd disks --json</c>, from which provisioning learns the host's disks. Only a
/// disk that belongs to an OSD of this cluster has the fields <c>osd</c>, <c>role</c> and <c>encrypted</c>.
/// </summary>
internal static class DiskJson
{
    /// <summary>Writes an array with one object for each disk.</summary>
    public static void Write(Stream output, List<InspectedDisk> disks, Guid fsid)
    {
        using Utf8JsonWriter json = new(output);
        json.WriteStartArray();
        foreach (InspectedDisk inspected in disks)
        {
            WriteDisk(json, inspected, fsid);
        }

        json.WriteEndArray();
    }

    private static void WriteDisk(Utf8JsonWriter json, InspectedDisk inspected, Guid fsid)
    {
        json.WriteStartObject();
        json.WriteString("path", inspected.Disk.Path);
        json.WriteNumber("bytes", inspected.Disk.Bytes);
        json.WriteString("device_class", inspected.Disk.DeviceClass);
        json.WriteBoolean("free", inspected.Disk.UnavailableReason.Length == 0);

        StoreIdentity? owner = inspected.Content.Owner;
        if (owner is not null && owner.Fsid == fsid)
        {
            json.WriteNumber("osd", owner.OsdId);
            json.WriteString("role", GetRole(inspected.Content.Kind));
            json.WriteBoolean("encrypted", inspected.Content.IsEncrypted);
        }

        json.WriteEndObject();
    }

    private static string GetRole(DiskContentKind kind) =>
        kind switch
        {
            DiskContentKind.Store => "data",
            DiskContentKind.WalAndIndex => "db",
            _ => "incomplete",
        };
}
