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
    private readonly DeviceStorage _data;
    private readonly DeviceStorage _fast;
    private DevicePairLabel _label;

    private SplitStorage(DeviceStorage data, DeviceStorage fast, DevicePairLabel label) =>
        (_data, _fast, _label) = (data, fast, label);

    public long FreeBytes => _data.FreeBytes;

    public long? FastBytes => _fast.CapacityBytes;

    /// <summary>
    /// The number of bytes available to segments. The rest is reserved for the label and its replacement during an
    /// update.
    /// </summary>
    public long DataBytes => _data.CapacityBytes - (1 << 20);

    /// <summary>Labels two empty devices as one store, and takes ownership of both.</summary>
    public static SplitStorage Create(DeviceStorage data, DeviceStorage fast, StoreIdentity identity)
    {
        var token = Guid.NewGuid();
        var label = new DevicePairLabel(identity, IsFast: false, token, token);
        (label with { IsFast = true }).Write(fast);
        label.Write(data);
        return new SplitStorage(data, fast, label);
    }

    /// <summary>Opens the two devices of a store. Takes ownership of both unless it throws.</summary>
    /// <exception cref="StoreFormatException">The devices do not belong together. Nothing was changed.</exception>
    public static SplitStorage Assemble(DeviceStorage data, DeviceStorage fast)
    {
        DevicePairLabel? dataLabel = DevicePairLabel.Read(data);
        return FindLabelMismatch(data.DeviceName, dataLabel, fast.DeviceName, DevicePairLabel.Read(fast)) is { } reason
            ? throw new StoreFormatException(ErrorCode.StoreMismatch, reason)
            : new SplitStorage(data, fast, dataLabel!);
    }

    /// <summary>
    /// Writes a new token to both devices before the store starts. This invalidates any earlier copy of either device,
    /// which would otherwise cause the store to lose acknowledged writes. The labels match after each of the three
    /// steps.
    /// </summary>
    public void RotatePairingToken()
    {
        var next = Guid.NewGuid();
        (_label with { IsFast = true, NextToken = next }).Write(_fast);
        _label = _label with { Token = next, NextToken = next };
        _label.Write(_data);
        (_label with { IsFast = true }).Write(_fast);
    }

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

    private static string? FindLabelMismatch(
        string dataName,
        DevicePairLabel? data,
        string fastName,
        DevicePairLabel? fast
    ) =>
        (data, fast) switch
        {
            (null, _) =>
                $"the store on {dataName} was created without a DB device, but {fastName} exists; check that these are the right devices",
            ({ IsFast: true }, _) =>
                $"{dataName} contains the WAL and index of osd.{data.Identity.OsdId}, not its data; check whether the devices were swapped",
            (_, null or { IsFast: false }) =>
                $"{fastName} does not contain the WAL and index of osd.{data.Identity.OsdId}; check that this is the right device",
            _ when fast.Identity != data.Identity =>
                $"{fastName} contains the WAL and index of osd.{fast.Identity.OsdId} ({fast.Identity.OsdUuid}), but {dataName} contains the "
                    + $"data of osd.{data.Identity.OsdId} ({data.Identity.OsdUuid}); check whether the devices were swapped",
            _ when data.Token != fast.Token && data.Token != fast.NextToken =>
                $"{fastName} and {dataName} both belong to osd.{data.Identity.OsdId}, but one of them is an outdated copy; "
                    + "check that these are the right devices",
            _ => null,
        };

    private DeviceStorage GetDevice(string name) =>
        name.StartsWith(SegmentTable.DirectoryName + "/", StringComparison.Ordinal) ? _data : _fast;
}
