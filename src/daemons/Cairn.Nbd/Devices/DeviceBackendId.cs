using System.Globalization;

namespace Cairn.Nbd.Devices;

/// <summary>
/// Describes a device in a string that the kernel stores with it (<c>/sys/block/nbd0/backend</c>). The next process
/// reads the authoritative state from there, so no file has to be kept in sync. The udev rule also reads the volume's
/// name from it.
/// </summary>
/// <remarks>
/// The format is <c>cairn VOLUME POOL ID MODE [SNAPSHOT] [guest]</c>, where MODE is ro, rw or shared.
/// </remarks>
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
    private const int RequiredFields = 5;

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
    public bool HasSafeName => Volume.Split('/') is [string pool, string name] && IsSafe(pool) && IsSafe(name);

    /// <returns>The backend, or null if the device does not belong to Cairn.</returns>
    public static DeviceBackendId? Parse(string text)
    {
        if (!text.EndsWith(GuestSuffix, StringComparison.Ordinal))
        {
            return ParseFields(text.Split(' '));
        }

        DeviceBackendId? backend = Parse(text[..^GuestSuffix.Length]);
        return backend is null ? null : backend with { IsForGuests = true };
    }

    public override string ToString()
    {
        string text = string.Create(CultureInfo.InvariantCulture, $"{Prefix} {Volume} {Pool} {Id} {GetMode()}");
        if (Snapshot != 0)
        {
            text += string.Create(CultureInfo.InvariantCulture, $" {Snapshot}");
        }

        if (IsForGuests)
        {
            text += GuestSuffix;
        }

        return text;
    }

    private string GetMode()
    {
        if (IsReadOnly)
        {
            return ReadOnly;
        }

        return IsShared ? Shared : Writable;
    }

    private static bool IsSafe(string pathComponent) =>
        pathComponent is not ("" or "." or "..")
        && pathComponent.All(static c => char.IsAsciiLetterOrDigit(c) || "-_.+:@".Contains(c));

    /// <summary>
    /// Parses the fields of <c>cairn VOLUME POOL ID MODE [SNAPSHOT]</c>, or returns null if they are invalid.
    /// </summary>
    private static DeviceBackendId? ParseFields(string[] fields)
    {
        if (fields is not [Prefix, string volume, string poolText, string id, string mode, ..])
        {
            return null;
        }

        bool isKnownMode = mode is ReadOnly or Writable or Shared;
        if (volume.Length == 0 || id.Length == 0 || !isKnownMode)
        {
            return null;
        }

        long? pool = ParseNumber(poolText);
        long? snapshot = ParseSnapshot(fields[RequiredFields..], mode);
        if (pool is null || snapshot is null)
        {
            return null;
        }

        return new DeviceBackendId(
            volume,
            pool.Value,
            id,
            IsReadOnly: mode == ReadOnly,
            IsShared: mode == Shared,
            snapshot.Value
        );
    }

    /// <summary>
    /// Parses the fields after the mode. Only a read-only device can have one, which is its snapshot ID.
    /// </summary>
    /// <returns>The snapshot ID, 0 for the live volume, or null if the fields are invalid.</returns>
    private static long? ParseSnapshot(string[] fields, string mode)
    {
        if (fields.Length == 0)
        {
            return 0;
        }

        return fields.Length == 1 && mode == ReadOnly ? ParseNumber(fields[0]) : null;
    }

    private static long? ParseNumber(string text) =>
        long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out long number) ? number : null;
}
