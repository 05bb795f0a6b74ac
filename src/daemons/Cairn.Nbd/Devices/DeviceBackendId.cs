using System.Globalization;

namespace Cairn.Nbd.Devices;

/// <summary>
/// Describes a device in a string that the kernel stores with it (<c>/sys/block/nbd0/backend</c>). The next process
/// reads the authoritative state from there, so no file has to be kept in sync. The udev rule also reads the volume's
/// name from it.
/// </summary>
/// <param name="Volume">
/// POOL/NAME at the time of attaching. Device paths keep this name even if the volume is renamed.
/// </param>
/// <param name="Pool">The ID of the pool in which the volume was created.</param>
/// <param name="Id">The ID with which it was created.</param>
/// <param name="IsShared">Whether other hosts may also write to the volume.</param>
/// <param name="Snapshot">The snapshot ID, or 0 for the live volume. The name then ends with @SNAPSHOT.</param>
internal sealed record DeviceBackendId(
    string Volume,
    long Pool,
    string Id,
    bool IsReadOnly,
    bool IsShared = false,
    long Snapshot = 0
)
{
    private const string Prefix = "cairn";
    private const string ReadOnly = "ro";
    private const string Writable = "rw";
    private const string Shared = "shared";
    private const string GuestSuffix = " guest";

    /// <summary>
    /// Whether the content belongs to a virtual machine. The udev rule then keeps this host from interpreting it.
    /// </summary>
    public bool IsForGuests { get; init; }

    /// <summary>Whether this device must be the volume's only writer.</summary>
    public bool IsExclusive => !IsReadOnly && !IsShared;

    /// <summary>Identifies what is attached. A volume and each of its snapshots can have one device.</summary>
    public (long Pool, string Id, long Snapshot) Key => (Pool, Id, Snapshot);

    /// <summary>
    /// Whether the name can be used as a field of this string and as a path that stays in /dev/cairn. Names come from
    /// the cluster, in which ".." is a valid name for a pool.
    /// </summary>
    public bool HasSafeName =>
        Volume.Split('/') is [_, _] parts
        && parts.All(static part =>
            part is not ("" or "." or "..")
            && part.All(static c => char.IsAsciiLetterOrDigit(c) || "-_.+:@".Contains(c))
        );

    /// <returns>The backend, or null if the device does not belong to Cairn.</returns>
    public static DeviceBackendId? Parse(string text) =>
        text.EndsWith(GuestSuffix, StringComparison.Ordinal)
            ? Parse(text[..^GuestSuffix.Length]) is { } plain
                ? plain with
                {
                    IsForGuests = true,
                }
                : null
            : text.Split(' ')
                is [
                    Prefix,
                    { Length: > 0 } volume,
                    var pool,
                    { Length: > 0 } id,
                    (ReadOnly or Writable or Shared)
                    and var mode,
                    .. var rest,
                ]
            && ParseNumber(pool) is { } poolId
            && (
                rest is [] ? 0
                : rest is [var last] && mode == ReadOnly ? ParseNumber(last)
                : null
            )
                is { } snapshot
                ? new DeviceBackendId(volume, poolId, id, mode == ReadOnly, mode == Shared, snapshot)
                : null;

    public override string ToString()
    {
        string mode =
            IsReadOnly ? ReadOnly
            : IsShared ? Shared
            : Writable;
        string text = string.Create(CultureInfo.InvariantCulture, $"{Prefix} {Volume} {Pool} {Id} {mode}");
        return (Snapshot == 0 ? text : string.Create(CultureInfo.InvariantCulture, $"{text} {Snapshot}"))
            + (IsForGuests ? GuestSuffix : "");
    }

    private static long? ParseNumber(string text) =>
        long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out long number) ? number : null;
}
