using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Google.Protobuf;

namespace Cairn.Control;

/// <summary>
/// Manages this client's secrets in the monitors. No other entity can read them, and they are destroyed with the
/// client. This requires the mon capability <c>allow rx</c> or <c>allow rw</c>, and a recovery key, for which backups
/// are encrypted.
/// </summary>
public sealed class SecretAdmin
{
    private readonly MonitorConnection _monitors;

    internal SecretAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>Stores or replaces a secret. A client can have 10,000.</summary>
    /// <param name="name">1 to 100 letters, digits and characters from "._/-". It appears in the cluster log.</param>
    /// <param name="value">1 to 256 bytes.</param>
    public Task<CommandOutcome> PutAsync(
        string name,
        ReadOnlyMemory<byte> value,
        CancellationToken cancellationToken = default
    )
    {
        Secret secret = new() { Name = name, Value = ByteString.CopyFrom(value.Span) };
        return _monitors.ApplyAsync(new() { SecretPut = secret }, cancellationToken);
    }

    /// <summary>Gets the value of a secret.</summary>
    /// <exception cref="AdminException">The secret does not exist.</exception>
    public async Task<byte[]> GetAsync(string name, CancellationToken cancellationToken = default)
    {
        GetSecretsReply reply = await FetchAsync(name, cancellationToken);
        ByteString? value = reply.Secrets.FirstOrDefault(s => s.Name == name)?.Value;
        if (value is null)
        {
            throw new AdminException(ErrorCode.NotFound, $"{_monitors.Config.Entity} has no secret '{name}'");
        }

        return value.ToByteArray();
    }

    /// <summary>Lists the names of the secrets, in order.</summary>
    public async Task<IReadOnlyList<string>> ListAsync(CancellationToken cancellationToken = default)
    {
        GetSecretsReply reply = await FetchAsync("", cancellationToken);
        return [.. reply.Secrets.Select(static s => s.Name)];
    }

    /// <summary>Removes a secret.</summary>
    public Task<CommandOutcome> RemoveAsync(string name, CancellationToken cancellationToken = default) =>
        _monitors.ApplyAsync(new() { SecretRemove = new() { Name = name } }, cancellationToken);

    private Task<GetSecretsReply> FetchAsync(string name, CancellationToken cancellationToken) =>
        _monitors.CallAsync(
            (m, call) => m.GetSecretsAsync(new GetSecretsRequest { Name = name }, call),
            cancellationToken
        );
}
