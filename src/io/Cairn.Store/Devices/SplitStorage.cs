using Cairn.Common;
using Cairn.Store.Segments;

namespace Cairn.Store.Devices;

/// <summary>
/// A store on two devices: segments are on a large, slow device, and everything else is on a fast one. Small writes are
/// acknowledged at the speed of the fast device and later destaged to the slow one in batches.
/// </summary>
/// <remarks>
/// Syncing one device does not sync the other, so <see cref="IBlockStorage.HasSharedSync"/> is false. The engine then
/// follows the rules for separate files: large data is synced before the WAL refers to it, and no WAL file becomes a
/// segment. Neither device is usable without the other. So both have a <see cref="DevicePairLabel"/>, and nothing is
/// read until the labels match.
/// </remarks>
internal sealed class SplitStorage : IBlockStorage
{
    private const int LabelReserveBytes = 1 << 20;

    private readonly DeviceStorage _data;
    private readonly DeviceStorage _fast;

    /// <summary>The label of the data device.</summary>
    private DevicePairLabel _label;

    private SplitStorage(DeviceStorage data, DeviceStorage fast, DevicePairLabel label)
    {
        _data = data;
        _fast = fast;
        _label = label;
    }

    /// <summary>The data device and the fast device.</summary>
    public IReadOnlyList<DeviceStorage> Devices => [_data, _fast];

    public long FreeBytes => _data.FreeBytes;

    public long? FastBytes => _fast.CapacityBytes;

    /// <summary>
    /// The number of bytes available to segments. The rest is reserved for the label and its replacement during an
    /// update.
    /// </summary>
    public long? DeviceCapacityBytes => _data.IsDedicated ? _data.CapacityBytes - LabelReserveBytes : null;

    /// <summary>Labels two empty devices as one store, and takes ownership of both.</summary>
    public static SplitStorage Create(DeviceStorage data, DeviceStorage fast, StoreIdentity identity)
    {
        var token = Guid.NewGuid();
        var dataLabel = new DevicePairLabel(identity, IsFast: false, token, token);
        DevicePairLabel fastLabel = dataLabel with { IsFast = true };

        fastLabel.Write(fast);
        dataLabel.Write(data);
        return new SplitStorage(data, fast, dataLabel);
    }

    /// <summary>Opens the two devices of a store. Takes ownership of both unless it throws.</summary>
    /// <exception cref="StoreFormatException">The devices do not belong together. Nothing was changed.</exception>
    public static SplitStorage Assemble(DeviceStorage data, DeviceStorage fast)
    {
        DevicePairLabel? dataLabel = DevicePairLabel.Read(data);
        DevicePairLabel? fastLabel = DevicePairLabel.Read(fast);
        string? mismatch = FindLabelMismatch(data.DeviceName, dataLabel, fast.DeviceName, fastLabel);
        if (mismatch is not null)
        {
            throw new StoreFormatException(ErrorCode.StoreMismatch, mismatch);
        }

        return new SplitStorage(data, fast, dataLabel!);
    }

    /// <summary>
    /// Writes a new token to both devices before the store starts. This invalidates any earlier copy of either device,
    /// which would otherwise cause the store to lose acknowledged writes. The labels match after each of the three
    /// steps.
    /// </summary>
    public void RotatePairingToken()
    {
        var next = Guid.NewGuid();

        DevicePairLabel fastWithBothTokens = _label with { IsFast = true, NextToken = next };
        fastWithBothTokens.Write(_fast);

        _label = _label with { Token = next, NextToken = next };
        _label.Write(_data);

        DevicePairLabel fastWithNewToken = _label with { IsFast = true };
        fastWithNewToken.Write(_fast);
    }

    public void Grow()
    {
        _fast.Grow();
        _data.Grow();
    }

    public IReadOnlyList<BadCopy> FindBadCopies() =>
        [
            .. _data.FindBadCopies(),
            .. _fast.FindBadCopies(),
            .. DevicePairLabel.FindBadCopies(_data),
            .. DevicePairLabel.FindBadCopies(_fast),
        ];

    public bool Exists(string name) => GetDevice(name).Exists(name);

    public IBlockFile Open(string name, bool create) => GetDevice(name).Open(name, create);

    public void Delete(string name) => GetDevice(name).Delete(name);

    public void Rename(string from, string to)
    {
        Invariant.Require(GetDevice(from) == GetDevice(to), "a file cannot be renamed across devices");
        GetDevice(from).Rename(from, to);
    }

    public IReadOnlyList<string> List(string directory) => GetDevice(directory + "/").List(directory);

    public void SyncDirectory(string directory) => GetDevice(directory + "/").SyncDirectory(directory);

    public void Dispose()
    {
        _fast.Dispose();
        _data.Dispose();
    }

    /// <summary>
    /// Checks that two devices are the data device and the fast (DB) device of one store. The latter holds the WAL and
    /// the index. Only devices that were created as a pair have a label, so it is null for any other.
    /// </summary>
    /// <returns>The reason why the devices do not belong together, or null if they do.</returns>
    private static string? FindLabelMismatch(
        string dataName,
        DevicePairLabel? data,
        string fastName,
        DevicePairLabel? fast
    )
    {
        if (data is null)
        {
            return $"the store on {dataName} was created without a DB device, but {fastName} exists; "
                + "check that these are the right devices";
        }

        int osd = data.Identity.OsdId;
        if (data.IsFast)
        {
            return $"{dataName} contains the WAL and index of osd.{osd}, not its data; "
                + "check whether the devices were swapped";
        }

        if (fast is null || !fast.IsFast)
        {
            return $"{fastName} does not contain the WAL and index of osd.{osd}; check that this is the right device";
        }

        if (fast.Identity != data.Identity)
        {
            return $"{fastName} contains the WAL and index of osd.{fast.Identity.OsdId} ({fast.Identity.OsdUuid}), "
                + $"but {dataName} contains the data of osd.{osd} ({data.Identity.OsdUuid}); "
                + "check whether the devices were swapped";
        }

        // Both devices get a new shared token at each startup, which exposes an old copy of either. The fast device
        // records it first as NextToken, so after a crash the data device may match that one instead.
        if (data.Token != fast.Token && data.Token != fast.NextToken)
        {
            return $"{fastName} and {dataName} both belong to osd.{osd}, but one of them is an outdated copy; "
                + "check that these are the right devices";
        }

        return null;
    }

    private DeviceStorage GetDevice(string name) =>
        name.StartsWith(SegmentTable.DirectoryName + "/", StringComparison.Ordinal) ? _data : _fast;
}
