using Cairn.Maps.Namespaces;
using Cairn.Nbd.Serving;
using Cairn.Volumes;
using Cairn.Volumes.Writing;

namespace Cairn.Nbd.Devices;

/// <inheritdoc/>
internal sealed class HostCluster(Exports exports, OwnProcesses own) : IHostCluster
{
    /// <exception cref="AttachException">It is a snapshot, which the kernel's record of a disk can't describe.</exception>
    public Task<Export> OpenAsync(string volume, CancellationToken cancellationToken) => volume.Contains('@')
        ? throw new AttachException(
            ErrorCode.InvalidArgument,
            $"{volume} is a snapshot, which can't be a disk of this host: 'cairn volume clone' makes a volume of it")
        : exports.OpenAsync(volume, by: null, cancellationToken);

    public Task<Export> OpenAsync(DeviceBackend backend, CancellationToken cancellationToken) =>
        exports.OpenAsync(backend.Pool, backend.Id, backend.IsShared, cancellationToken);

    public Task CloseAsync(Export export) => exports.CloseAsync(export);

    public Task<string?> TryTakeAsync(Export export, bool fromOthers, CancellationToken cancellationToken) =>
        TryTakeAsync(export, state => fromOthers ? null : ObjectionToTake(state, export.Volume.IsShared, own), cancellationToken);

    public Task<string?> TryGoOnAsync(Export export, CancellationToken cancellationToken) =>
        TryTakeAsync(export, state => ObjectionToGoOn(state, export.Volume.IsShared, own), cancellationToken);

    /// <summary>Names the other writers of a volume that may still be alive and don't share it with us. Null if there are none.</summary>
    public static string? ObjectionToTake(NamespaceState state, bool shares, OwnProcesses own) =>
        state.Writers.Where(w => !own.Contains(w.Incarnation) && !(shares && w.Shares)).ToArray() is [_, ..] others
            ? $"is written by {ClusterWriters.Describe(others)}"
            : null;

    /// <summary>
    /// A disk may resume only if its volume was ours the whole time. If nobody writes it now, somebody may have written it in between, and
    /// the kernel's cached data would be stale.
    /// </summary>
    public static string? ObjectionToGoOn(NamespaceState state, bool shares, OwnProcesses own) =>
        ObjectionToTake(state, shares, own)
            ?? (state.Writers.Any(w => own.Contains(w.Incarnation)) ? null : "was taken over by another process");

    private static async Task<string?> TryTakeAsync(
        Export export, Func<NamespaceState, string?> objection, CancellationToken cancellationToken)
    {
        string? why = null;
        try
        {
            await export.Volume.TakeAsync(state => why = objection(state)).WaitAsync(cancellationToken).ConfigureAwait(false);
            return null;
        }
        catch (VolumeTakenException) when (why is not null)
        {
            return why;
        }
    }
}
