using System.Collections.Concurrent;
using Cairn.Client;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Nbd.Protocol;
using Cairn.Objects.Operations;
using Cairn.Volumes;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Serving;

/// <summary>The volumes as exports: POOL/VOLUME, opened when the first client comes and closed when the last has left.</summary>
/// <param name="client">The cluster client that serves all exports.</param>
/// <param name="only">The volumes to export. If the list is empty, all are exported.</param>
/// <param name="isReadOnly">Nobody may write.</param>
/// <param name="isShared">Other hosts may write all volumes at the same time, not only those that a client opens as shared.</param>
/// <param name="place">Where clients find this server, and the one before it.</param>
/// <param name="writers">The writers in this process.</param>
internal sealed class Exports(
    CairnClient client, IReadOnlyList<ExportName> only, bool isReadOnly, bool isShared, string place, LocalWriters writers, ILogger logger)
{
    private readonly ConcurrentDictionary<long, VolumePool> _pools = [];
    private readonly Lock _lock = new();
    private readonly Dictionary<string, Export> _open = [];

    /// <summary>Which clients may write.</summary>
    public Comebacks Comebacks { get; } = new(place, writers);

    /// <summary>The exports that are in use.</summary>
    public IReadOnlyList<Export> Open
    {
        get
        {
            lock (_lock)
            {
                return [.. _open.Values];
            }
        }
    }

    /// <summary>Describes an export without opening it.</summary>
    /// <param name="by">Who asks; null: somebody on this machine.</param>
    /// <param name="tellsSnapshots">See <see cref="ExportInfo.Snapshots"/>.</param>
    /// <exception cref="ExportException">The caller may not have this export.</exception>
    public async Task<ExportInfo> DescribeAsync(string name, ClientRights? by, bool tellsSnapshots, CancellationToken cancellationToken)
    {
        (VolumePool pool, string volume, _) = await FindAsync(name, cancellationToken).ConfigureAwait(false);
        VolumeInfo info = await FindInfoAsync(pool, volume, cancellationToken).ConfigureAwait(false);
        return !MayUse(info, by) ? throw Forbidden(name, by) : new ExportInfo(info.ToString(), info.Size, IsReadOnly(info))
        {
            Snapshots = tellsSnapshots ? await FindEarlierAsync(pool, info, cancellationToken).ConfigureAwait(false) : [],
        };
    }

    /// <summary>Opens an export, or shares it if it is open already. Pass the result to <see cref="CloseAsync"/> when done.</summary>
    /// <inheritdoc cref="DescribeAsync" path="/exception"/>
    public async Task<Export> OpenAsync(string name, ClientRights? by, CancellationToken cancellationToken)
    {
        (VolumePool pool, string volume, bool shares) = await FindAsync(name, cancellationToken).ConfigureAwait(false);
        return await OpenAsync(
            pool, () => FindInfoAsync(pool, volume, cancellationToken), shares, by, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Opens a volume for somebody on this machine, whatever it is called now.</summary>
    /// <exception cref="VolumeNotFoundException">The volume no longer exists.</exception>
    public async Task<Export> OpenAsync(long poolId, string id, bool shares, CancellationToken cancellationToken)
    {
        string name = client.Map.Pools.GetValueOrDefault(poolId)?.Name
            ?? throw new VolumeNotFoundException($"pool {poolId} of volume {id} is no more", ErrorCode.PoolNotFound);
        VolumePool pool = await PoolAsync(name, cancellationToken).ConfigureAwait(false);
        return await OpenAsync(pool, () => pool.GetByIdAsync(id, cancellationToken), shares, by: null, cancellationToken)
            .ConfigureAwait(false);
    }

    /// <param name="mayReturn">The client may come back here, and continue where it was.</param>
    public async Task CloseAsync(Export export, bool mayReturn = false)
    {
        lock (_lock)
        {
            export.Volume.UsersMayReturn = mayReturn; // The last to leave decides.
            if (--export.Users > 0)
            {
                return;
            }
        }

        try
        {
            await export.Volume.DisposeAsync().ConfigureAwait(false);
        }
        finally
        {
            lock (_lock)
            {
                if (_open.GetValueOrDefault(export.Volume.Info.Key) == export)
                {
                    _open.Remove(export.Volume.Info.Key);
                }
            }

            export.SetClosed();
        }
    }

    /// <summary>Lists the exports that this client may use.</summary>
    public async Task<IReadOnlyList<string>> ListAsync(ClientRights? by, CancellationToken cancellationToken)
    {
        List<string> names = [];
        foreach (string pool in only.Count > 0
            ? only.Select(static n => n.Pool).Distinct()
            : client.Map.Pools.Values.Select(static p => p.Name))
        {
            try
            {
                VolumePool volumes = await PoolAsync(pool, cancellationToken).ConfigureAwait(false);
                await foreach (VolumeInfo volume in volumes.ListAsync(cancellationToken).ConfigureAwait(false))
                {
                    if (MayUse(volume, by) && (only.Count == 0 || only.Any(n => n.ToString() == volume.ToString())))
                    {
                        names.Add(volume.ToString());
                    }
                }
            }
            catch (CairnException e) when (e.Status is CairnStatus.PermissionDenied or CairnStatus.NoSuchPool)
            {
                // The pool is gone, or this server has no access to it.
            }
        }

        return names;
    }

    /// <summary>
    /// Whether the client may still use the volume, by the newest map. Withdrawn capabilities also affect connected clients.
    /// </summary>
    public bool MayUse(VolumeInfo volume, ClientRights? by) =>
        by is null || (client.Map is var map && !by.IsBanned(map, 0)
            && by.CapsIn(map).Allows(IsReadOnly(volume) ? Access.Read : Access.Read | Access.Write, volume.Pool, volume.Namespace, ""));

    /// <summary>Logs what volumes wait for, when that changes.</summary>
    public void Report()
    {
        foreach (Export export in Open)
        {
            string? reason = export.Volume.WaitsFor;
            if (reason is not null && export.Reported is null)
            {
                logger.VolumeWaits(export.Volume.Info.ToString(), reason);
            }
            else if (reason is null && export.Reported is not null)
            {
                logger.VolumeGoesOn(export.Volume.Info.ToString());
            }

            export.Reported = reason;
        }
    }

    private async Task<Export> OpenAsync(
        VolumePool pool, Func<Task<VolumeInfo>> find, bool shares, ClientRights? by, CancellationToken cancellationToken)
    {
        while (true)
        {
            VolumeInfo info = await find().ConfigureAwait(false);
            if (!MayUse(info, by))
            {
                throw Forbidden(info.ToString(), by);
            }

            bool isToShare = shares && !IsReadOnly(info);
            if (TryShare(info.Key, out Export? shared))
            {
                if (!isToShare || shared!.Volume.IsShared)
                {
                    return shared!;
                }

                await CloseAsync(shared).ConfigureAwait(false);
                throw new ExportException(OptionReply.Policy, $"{info} is in use here by clients that do not share it with other hosts");
            }

            if (shared is not null)
            {
                // Wait for the close to finish. A process holds a volume only once, so the close would release it for the new user too.
                await shared.Closed.WaitAsync(cancellationToken).ConfigureAwait(false);
                continue;
            }

            Volume volume = await (info.Snapshot.Length > 0
                ? pool.Snapshots.OpenAsync(info.Name, info.Snapshot, cancellationToken)
                : pool.OpenAsync(info.Name, isReadOnly, isToShare, cancellationToken)).ConfigureAwait(false);
            Export opened = new(pool, volume) { Users = 1 };
            lock (_lock)
            {
                if (_open.TryAdd(info.Key, opened))
                {
                    return opened;
                }
            }

            await opened.Volume.DisposeAsync().ConfigureAwait(false);
        }
    }

    /// <returns>Whether the export can be shared. If not, it is being closed, or there is none.</returns>
    private bool TryShare(string key, out Export? export)
    {
        lock (_lock)
        {
            if (_open.TryGetValue(key, out export) && export.Users > 0 && export.Volume.Lost.IsCompleted)
            {
                // Its current users may still read. A new user opens it afresh, and may write it again.
                _open.Remove(key);
                export = null;
            }

            bool isShared = export?.Users > 0;
            if (isShared)
            {
                export!.Users++;
            }

            return isShared;
        }
    }

    private async Task<(VolumePool Pool, string Volume, bool Shares)> FindAsync(string name, CancellationToken cancellationToken)
    {
        ExportName? wanted = name.Length == 0 && only.Count == 1 ? only[0] : ExportName.Parse(name);
        string? volume = wanted?.ToString().Split('@')[0]; // Access to a volume includes its snapshots.
        ExportName[] offered = [.. only.Where(n => n.ToString() == volume || n == wanted)];
        if (wanted is not { } found || (only.Count > 0 && offered.Length == 0))
        {
            throw new ExportException(
                OptionReply.Unknown, $"there is no export '{name}': they are called POOL/VOLUME, or POOL/VOLUME:shared");
        }

        bool shares = isShared || found.IsShared || offered.Any(static n => n.IsShared);
        return (await PoolAsync(found.Pool, cancellationToken).ConfigureAwait(false), found.Volume, shares);
    }

    private async Task<VolumePool> PoolAsync(string name, CancellationToken cancellationToken)
    {
        long? id = client.Map.FindPool(name)?.Id;
        if (id is { } known && _pools.TryGetValue(known, out VolumePool? pool))
        {
            return pool;
        }

        pool = await VolumePool.OpenAsync(client, name, place, cancellationToken).ConfigureAwait(false);
        return _pools.GetOrAdd(pool.Id, pool);
    }

    private bool IsReadOnly(VolumeInfo volume) => isReadOnly || volume.Snapshot.Length > 0;

    /// <param name="volume">The volume's name, optionally followed by "@" and a snapshot's name.</param>
    private static async Task<VolumeInfo> FindInfoAsync(VolumePool pool, string volume, CancellationToken cancellationToken) =>
        volume.Split('@', 2) is [var name, var snapshot]
            ? (await pool.Snapshots.GetAsync(name, snapshot, cancellationToken).ConfigureAwait(false)).Volume
            : await pool.GetAsync(volume, cancellationToken).ConfigureAwait(false);

    private static async Task<IReadOnlyList<KeyValuePair<string, long>>> FindEarlierAsync(
        VolumePool pool, VolumeInfo volume, CancellationToken cancellationToken) =>
        [
            .. (await pool.Snapshots.ListAsync(volume.Name, cancellationToken).ConfigureAwait(false))
                .TakeWhile(s => s.Label != volume.Snapshot).Select(static s => KeyValuePair.Create(s.Label, s.Id)),
        ];

    private static ExportException Forbidden(string name, ClientRights? by) =>
        new(OptionReply.Policy, $"{by?.Entity} may not use '{name}': see 'cairn auth get {by?.Entity}'");
}
