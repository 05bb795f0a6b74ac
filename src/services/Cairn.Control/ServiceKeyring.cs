using System.Security.Cryptography;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Google.Protobuf;

namespace Cairn.Control;

/// <summary>
/// Gets a service's key from the monitors, unseals its secrets, and has its records approved. It is thread-safe.
/// </summary>
/// <remarks>
/// A secret is sealed only with a key that the monitors have just returned, so a crash can leave an unused key, but
/// never a secret without its key. Keys are cached for unsealing, which therefore works without a quorum. The monitors
/// are asked for a key that they lack at most once in ten seconds, however many requests need it.
/// </remarks>
public sealed class ServiceKeyring
{
    private static readonly TimeSpan RetryInterval = TimeSpan.FromSeconds(10);

    /// <summary>The latest attempt to get each key, by its ID. The dictionary is also its own lock.</summary>
    private readonly Dictionary<ulong, Lookup> _lookups = [];

    private readonly ServiceKeyOwner _owner;
    private readonly TimeProvider _time;

    /// <summary>Runs a request on a connection to the monitors.</summary>
    private readonly Func<Func<MonitorConnection, Task>, Task> _run;

    /// <summary>Creates the keyring of a service's own process.</summary>
    /// <param name="connect">Creates a connection for one request. The keyring disposes it.</param>
    public ServiceKeyring(ServiceKeyOwner owner, Func<ServiceClient> connect, TimeProvider time)
    {
        _owner = owner;
        _time = time;
        _run = async request =>
        {
            await using ServiceClient client = connect();
            await request(client.Monitors);
        };
    }

    internal ServiceKeyring(ServiceKeyOwner owner, MonitorConnection monitors)
    {
        _owner = owner;
        _time = monitors.Time;
        _run = request => request(monitors);
    }

    private ServiceKeyring(ServiceKeyOwner owner, ServiceKeyring sibling)
    {
        _owner = owner;
        _time = sibling._time;
        _run = sibling._run;
    }

    /// <summary>Creates a keyring for another service's key, which reaches the monitors in the same way.</summary>
    public ServiceKeyring CreateSibling(ServiceKeyOwner owner) => new(owner, this);

    /// <summary>Gets the gateways' keys for SSE-S3 by name, for a backup or a restore.</summary>
    /// <exception cref="AdminException">This client is neither an administrator, nor the backup service with access to them.</exception>
    public async Task<IReadOnlyDictionary<string, byte[]>> GetMasterKeysAsync(
        CancellationToken cancellationToken = default
    )
    {
        GetSecretsRequest request = new() { OfS3Gateway = true };
        GetSecretsReply reply = new();
        await _run(async monitors =>
            reply = await monitors.CallAsync((m, call) => m.GetSecretsAsync(request, call), cancellationToken)
        );
        return reply.Secrets.ToDictionary(static secret => secret.Name, static secret => secret.Value.ToByteArray());
    }

    /// <summary>Gets the key for new secrets from the monitors, and creates it if the service has none.</summary>
    /// <exception cref="AdminException">The monitors are unreachable, or this client may not use the key.</exception>
    public async Task<ServiceKey> GetCurrentAsync(CancellationToken cancellationToken = default)
    {
        ServiceKey key = await RequestKeyAsync(monitors => FetchOrCreateAsync(monitors, cancellationToken))
            ?? throw new AdminException(ErrorCode.Unavailable, $"the monitors have lost the new key of {_owner.Name}");

        lock (_lookups)
        {
            _lookups[key.Id] = new Lookup(Task.FromResult<ServiceKey?>(key), _time.GetTimestamp());
        }

        return key;
    }

    /// <summary>Decrypts a secret.</summary>
    /// <param name="context">The text that was passed to <see cref="ServiceKey.Seal"/>.</param>
    /// <returns>Null if the monitors have lost the key, or the secret has been altered.</returns>
    /// <inheritdoc cref="GetCurrentAsync" path="/exception"/>
    public async ValueTask<byte[]?> TryUnsealAsync(
        ReadOnlyMemory<byte> sealedSecret,
        string context,
        CancellationToken cancellationToken = default
    )
    {
        ulong? keyId = ServiceKey.ReadId(sealedSecret.Span);
        if (keyId is null)
        {
            return null;
        }

        ServiceKey? key = await FindAsync(keyId.Value).WaitAsync(cancellationToken);
        return key?.TryUnseal(sealedSecret.Span, context);
    }

    /// <summary>Changes which records of the service's catalog are in effect.</summary>
    /// <param name="change">Its owner is ignored.</param>
    /// <exception cref="AdminException">
    /// The monitors are unreachable, or this client may not make the change.
    /// </exception>
    public Task ApproveAsync(ServiceApprove change, CancellationToken cancellationToken = default)
    {
        Command command = new() { ServiceApprove = new ServiceApprove(change) { Owner = _owner.Name } };
        return _run(monitors => monitors.ApplyAsync(command, cancellationToken));
    }

    private async Task<ServiceKey?> RequestKeyAsync(Func<MonitorConnection, Task<ServiceKey?>> request)
    {
        ServiceKey? key = null;
        await _run(async monitors => key = await request(monitors));
        return key;
    }

    /// <summary>Returns the outcome of the latest attempt to get a key, or starts a new attempt.</summary>
    private Task<ServiceKey?> FindAsync(ulong id)
    {
        lock (_lookups)
        {
            if (_lookups.TryGetValue(id, out Lookup? known) && !IsExpiredFailure(known))
            {
                return known.Key;
            }

            RemoveExpiredFailures();

            // The attempt runs outside of the lock. It cannot be canceled, because callers share it.
            Task<ServiceKey?> attempt = Task.Run(() => RequestKeyAsync(monitors => FetchByIdAsync(monitors, id)));
            _lookups[id] = new Lookup(attempt, _time.GetTimestamp());
            return attempt;
        }
    }

    /// <summary>Forgets the failed attempts that may be repeated by now. The caller holds the lock.</summary>
    private void RemoveExpiredFailures()
    {
        ulong[] expired = [.. _lookups.Keys.Where(id => IsExpiredFailure(_lookups[id]))];
        foreach (ulong id in expired)
        {
            _lookups.Remove(id);
        }
    }

    private bool IsExpiredFailure(Lookup lookup)
    {
        bool hasKey = lookup.Key.IsCompletedSuccessfully && lookup.Key.Result is not null;
        return lookup.Key.IsCompleted && !hasKey && _time.GetElapsedTime(lookup.Started) >= RetryInterval;
    }

    private async Task<ServiceKey?> FetchByIdAsync(MonitorConnection monitors, ulong id)
    {
        GetServiceKeyReply reply = await FetchAllAsync(monitors, CancellationToken.None);
        IEnumerable<ByteString> keys = reply.RetiredKeys.Append(reply.Key).Where(static key => !key.IsEmpty);
        return keys.Select(static key => new ServiceKey(key.ToByteArray())).FirstOrDefault(key => key.Id == id);
    }

    private async Task<ServiceKey?> FetchOrCreateAsync(MonitorConnection monitors, CancellationToken token)
    {
        ServiceKey? existing = await FetchAsync(monitors, token);
        if (existing is not null)
        {
            return existing;
        }

        byte[] proposed = RandomNumberGenerator.GetBytes(ServiceKeyOwner.KeyBytes);
        ServiceKeyCreate create = new() { Owner = _owner.Name, Key = ByteString.CopyFrom(proposed) };
        await monitors.ApplyAsync(new() { ServiceKeyCreate = create }, token);

        // The key is read back, because the monitors keep the first one that any client has proposed.
        return await FetchAsync(monitors, token);
    }

    private async Task<ServiceKey?> FetchAsync(MonitorConnection monitors, CancellationToken token)
    {
        GetServiceKeyReply reply = await FetchAllAsync(monitors, token);
        return reply.Key.IsEmpty ? null : new ServiceKey(reply.Key.ToByteArray());
    }

    private Task<GetServiceKeyReply> FetchAllAsync(MonitorConnection monitors, CancellationToken token)
    {
        GetServiceKeyRequest request = new() { Owner = _owner.Name };
        return monitors.CallAsync((m, call) => m.GetServiceKeyAsync(request, call), token);
    }

    /// <param name="Key">The key, or null if the monitors do not have it.</param>
    /// <param name="Started">The timestamp at which the attempt began.</param>
    private sealed record Lookup(Task<ServiceKey?> Key, long Started);
}
