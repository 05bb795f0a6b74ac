using Cairn.Common;
using Cairn.Store.Segments;

namespace Cairn.Store.Devices;

/// <summary>
/// A store on two devices: the segments are on a large, slow one, and all else is on a fast one. Small writes are then acknowledged at the
/// pace of the fast device, and go to the slow one later, many at a time.
/// </summary>
/// <remarks>
/// Syncing one device does not sync the other, so <see cref="IBlockStorage.SyncsAsOne"/> is false. The engine then follows the rules for
/// separate files: large data is synced before the WAL refers to it, and no WAL file becomes a segment. Neither device is usable without
/// the other. So both have a <see cref="PairLabel"/>, and nothing is read until the labels match.
/// </remarks>
internal sealed class SplitStorage : IBlockStorage
{
    private readonly DeviceStorage _data;
    private readonly DeviceStorage _fast;
    private PairLabel _label;

    private SplitStorage(DeviceStorage data, DeviceStorage fast, PairLabel label) => (_data, _fast, _label) = (data, fast, label);

    public long FreeBytes => _data.FreeBytes;

    public long? FastBytes => _fast.CapacityBytes;

    /// <summary>The bytes that segments may take. The rest is for the label, and for the next one while that is written.</summary>
    public long DataBytes => _data.CapacityBytes - (1 << 20);

    /// <summary>Makes two empty devices the halves of one store, and takes ownership of both.</summary>
    public static SplitStorage Pair(DeviceStorage data, DeviceStorage fast, StoreIdentity identity)
    {
        var token = Guid.NewGuid();
        var label = new PairLabel(identity, IsFast: false, token, token);
        (label with { IsFast = true }).Write(fast);
        label.Write(data);
        return new SplitStorage(data, fast, label);
    }

    /// <summary>Joins the two halves of a store. It takes ownership of both, unless it throws.</summary>
    /// <exception cref="StoreFormatException">They do not belong together. Nothing was changed.</exception>
    public static SplitStorage Join(DeviceStorage data, DeviceStorage fast)
    {
        PairLabel? ours = PairLabel.Read(data);
        return Objection(data.DeviceName, ours, fast.DeviceName, PairLabel.Read(fast)) is { } why
            ? throw new StoreFormatException(ErrorCode.StoreMismatch, why)
            : new SplitStorage(data, fast, ours!);
    }

    /// <summary>
    /// Gives both devices a new token, before the store goes to work. A copy of either that was made earlier does not fit from now on: with
    /// it, the store would have forgotten writes that it has acknowledged. The devices fit each other after each of the three steps.
    /// </summary>
    public void Renew()
    {
        var next = Guid.NewGuid();
        (_label with { IsFast = true, Next = next }).Write(_fast);
        _label = _label with { Token = next, Next = next };
        _label.Write(_data);
        (_label with { IsFast = true }).Write(_fast);
    }

    public bool Exists(string name) => DeviceOf(name).Exists(name);

    public IBlockFile Open(string name, bool create) => DeviceOf(name).Open(name, create);

    public void Delete(string name) => DeviceOf(name).Delete(name);

    public void Rename(string from, string to)
    {
        Invariant.Require(DeviceOf(from) == DeviceOf(to), "a file stays on its device");
        DeviceOf(from).Rename(from, to);
    }

    public IReadOnlyList<string> List(string directory) => DeviceOf(directory + "/").List(directory);

    public void SyncDirectory(string directory) => DeviceOf(directory + "/").SyncDirectory(directory);

    public void Dispose()
    {
        _fast.Dispose();
        _data.Dispose();
    }

    private static string? Objection(string dataName, PairLabel? data, string fastName, PairLabel? fast) => (data, fast) switch
    {
        (null, _) => $"the store on {dataName} was made without a fast device, but {fastName} is there: are they the right disks?",
        ({ IsFast: true }, _) => $"{dataName} has the log and index of osd.{data.Identity.OsdId}, not its data: were two disks exchanged?",
        (_, null or { IsFast: false }) => $"{fastName} does not have the log and index of osd.{data.Identity.OsdId}: is it the right disk?",
        _ when fast.Identity != data.Identity =>
            $"{fastName} has the log and index of osd.{fast.Identity.OsdId} ({fast.Identity.OsdUuid}), but {dataName} has the data of "
            + $"osd.{data.Identity.OsdId} ({data.Identity.OsdUuid}): were two disks exchanged?",
        _ when data.Token != fast.Token && data.Token != fast.Next =>
            $"{fastName} and {dataName} are both of osd.{data.Identity.OsdId}, but one is an older copy: the store has run without it",
        _ => null,
    };

    private DeviceStorage DeviceOf(string name) => name.StartsWith(SegmentTable.Folder + "/", StringComparison.Ordinal) ? _data : _fast;
}
