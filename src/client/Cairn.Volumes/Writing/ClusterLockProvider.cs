using System.Collections;
using Cairn.Client;
using Cairn.Client.Namespaces;
using Cairn.Maps;
using Cairn.Maps.Namespaces;

namespace Cairn.Volumes.Writing;

/// <summary>Implements a volume's exclusive lock, using the writers recorded in the map.</summary>
/// <param name="endpointId">See <see cref="NamespaceWriter.Endpoint"/>.</param>
/// <param name="isShared">Whether other processes that share the volume may write concurrently.</param>
internal sealed class ClusterLockProvider(CairnClient client, PoolContext data, string id, string endpointId, bool isShared)
    : IVolumeLockProvider
{
    private readonly NamespaceManager _namespaceManager = client.GetNamespaceManager(data, endpointId);
    private readonly VolumeLockRegistry _registry = VolumeLockRegistry.GetOrCreate(client);

    public NamespaceState State => _namespaceManager.State ?? new NamespaceState(new NamespaceId(data.PoolId, data.Namespace));

    public bool HasOrphanedLock => _namespaceManager.OwnWriter is not null && !_registry.Owners.ContainsKey(id);

    public string? OtherOwner => GetOtherWriters(State) is [_, ..] others ? FormatWriters(others) : null;

    public async Task<(Epoch Since, BitArray Exist)> AcquireAsync(
        IReadOnlyList<string> names, Func<NamespaceState, string?>? getRefusalReason)
    {
        if (!ReferenceEquals(_registry.Owners.GetOrAdd(id, this), this))
        {
            throw new VolumeException(
                ErrorCode.VolumeInUse, "this process already has the volume open for writing; reuse that instance or close it first");
        }

        try
        {
            return await AcquireCoreAsync(names, getRefusalReason).NoContext();
        }
        catch
        {
            Unregister();
            throw;
        }
    }

    public Task<BitArray> FindObjectsAsync(IReadOnlyList<string> names) => data.FindObjectsAsync(names, CancellationToken.None);

    public async Task ReleaseAsync(bool mayReconnect)
    {
        bool isHeld = ReferenceEquals(_registry.Owners.GetValueOrDefault(id), this)
            || (HasOrphanedLock && _registry.Owners.TryAdd(id, this));
        if (!isHeld && (mayReconnect || endpointId.Length == 0))
        {
            return; // The lock was lost, and another user in this process may own it by now.
        }

        try
        {
            await (isHeld
                ? _namespaceManager.ReleaseAsync(CancellationToken.None, mayReconnect)
                : _namespaceManager.ClearPreviousServerAsync(CancellationToken.None))
                .NoContext();
        }
        catch (IOException)
        {
            // The next writer can take over the lock anyway.
        }
        finally
        {
            Unregister();
        }
    }

    public async Task WaitUntilLostAsync(Epoch since, CancellationToken cancellationToken)
    {
        await _namespaceManager.WaitForLockLossAsync(since, cancellationToken).NoContext();
        Unregister();
    }

    public void Unregister() => _registry.Owners.TryRemove(new KeyValuePair<string, object>(id, this));

    /// <summary>Formats the lock owners for a message.</summary>
    public static string FormatWriters(IEnumerable<NamespaceWriter> writers) => string.Join(", ", writers.Select(static w =>
        $"{w.Entity} on {w.Host} since {DateTimeOffset.FromUnixTimeMilliseconds(w.SinceUnixMs).ToLocalTime():yyyy-MM-ddTHH:mm:sszzz}"));

    private async Task<(Epoch Since, BitArray Exist)> AcquireCoreAsync(
        IReadOnlyList<string> names, Func<NamespaceState, string?>? getRefusalReason)
    {
        while (true)
        {
            // Read the epoch first, so that our command fails if another client acquires the lock while we check.
            Epoch seen = client.Map.Epoch;
            NamespaceState state = State;
            if (state.Removal is not null)
            {
                throw new VolumeLockException("the volume was removed");
            }

            if (getRefusalReason?.Invoke(state) is { } reason)
            {
                throw new VolumeLockException(reason);
            }

            try
            {
                // An exclusive writer relies on being the only one, and would not see our writes.
                bool share = isShared && GetOtherWriters(state).All(static w => w.IsShared);
                return await _namespaceManager.AcquireAsync(seen, share, names, CancellationToken.None, isShared).NoContext();
            }
            catch (NamespaceChangedException)
            {
                // Another client acquired the lock first. We now have the map that shows which one.
            }
        }
    }

    private NamespaceWriter[] GetOtherWriters(NamespaceState state) => [.. state.Writers.Where(w => w.Incarnation != client.Id)];
}
