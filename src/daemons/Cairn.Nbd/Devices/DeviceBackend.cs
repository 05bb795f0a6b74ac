using System.Globalization;

namespace Cairn.Nbd.Devices;

/// <summary>
/// Describes a device, in a text that the kernel keeps with it (<c>/sys/block/nbd0/backend</c>). So the next process finds the truth there,
/// and no file has to be kept in sync. The udev rule reads the volume's name from it too.
/// </summary>
/// <param name="Volume">POOL/NAME, as it was attached: paths to the device keep this name, whatever the volume is called later.</param>
/// <param name="Pool">The pool's id.</param>
/// <param name="Id">The volume's id.</param>
/// <param name="IsShared">Other hosts may write the volume, too.</param>
internal sealed record DeviceBackend(string Volume, long Pool, string Id, bool IsReadOnly, bool IsShared = false)
{
    private const string Mark = "cairn";
    private const string ReadOnly = "ro";
    private const string Writable = "rw";
    private const string Shared = "shared";

    /// <summary>Whether this disk must be the volume's only writer.</summary>
    public bool WritesAlone => !IsReadOnly && !IsShared;

    /// <returns>Null: the device is none of ours.</returns>
    public static DeviceBackend? Parse(string text) =>
        text.Split(' ') is [Mark, { Length: > 0 } volume, var pool, { Length: > 0 } id, (ReadOnly or Writable or Shared) and var mode]
        && long.TryParse(pool, NumberStyles.None, CultureInfo.InvariantCulture, out long poolId)
            ? new DeviceBackend(volume, poolId, id, mode == ReadOnly, mode == Shared)
            : null;

    public override string ToString()
    {
        string mode = IsReadOnly ? ReadOnly : IsShared ? Shared : Writable;
        return string.Create(CultureInfo.InvariantCulture, $"{Mark} {Volume} {Pool} {Id} {mode}");
    }
}
