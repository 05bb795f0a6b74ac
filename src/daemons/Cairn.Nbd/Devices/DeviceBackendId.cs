using System.Globalization;

namespace Cairn.Nbd.Devices;

/// <summary>
/// Describes a device in a string that the kernel stores with it (<c>/sys/block/nbd0/backend</c>). The next process reads the authoritative
/// state from there, so no file has to be kept in sync. The udev rule also reads the volume's name from it.
/// </summary>
/// <param name="Volume">POOL/NAME at the time of attaching. Device paths keep this name even if the volume is renamed.</param>
/// <param name="Pool">The pool ID.</param>
/// <param name="Id">The volume ID.</param>
/// <param name="IsShared">Whether other hosts may also write to the volume.</param>
internal sealed record DeviceBackendId(string Volume, long Pool, string Id, bool IsReadOnly, bool IsShared = false)
{
    private const string Prefix = "cairn";
    private const string ReadOnly = "ro";
    private const string Writable = "rw";
    private const string Shared = "shared";

    /// <summary>Whether this device must be the volume's only writer.</summary>
    public bool IsExclusive => !IsReadOnly && !IsShared;

    /// <returns>The backend, or null if the device does not belong to Cairn.</returns>
    public static DeviceBackendId? Parse(string text) =>
        text.Split(' ') is [Prefix, { Length: > 0 } volume, var pool, { Length: > 0 } id, (ReadOnly or Writable or Shared) and var mode]
        && long.TryParse(pool, NumberStyles.None, CultureInfo.InvariantCulture, out long poolId)
            ? new DeviceBackendId(volume, poolId, id, mode == ReadOnly, mode == Shared)
            : null;

    public override string ToString()
    {
        string mode = IsReadOnly ? ReadOnly : IsShared ? Shared : Writable;
        return string.Create(CultureInfo.InvariantCulture, $"{Prefix} {Volume} {Pool} {Id} {mode}");
    }
}
