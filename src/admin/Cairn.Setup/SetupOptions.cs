using Cairn.Admin;

namespace Cairn.Setup;

/// <summary>How a host talks to the cluster and to the administrator.</summary>
/// <param name="Report">Receives the results of steps.</param>
/// <param name="Notify">Receives warnings and progress messages, such as that the monitors have no quorum.</param>
public sealed record SetupOptions(Action<string> Report, Action<string> Notify)
{
    /// <summary>The client without the prefix "client.". By default it is admin, or else the host's own.</summary>
    public string? ClientId { get; init; }

    public TimeProvider Time { get; init; } = TimeProvider.System;

    /// <summary>Connects to the cluster of a configuration file as the selected client.</summary>
    internal CairnAdmin Connect(string configPath)
    {
        string client = ClientId ?? ClusterDiscovery.FindClientId(configPath);
        return new CairnAdmin(new() { Entity = $"client.{client}", ConfigFile = configPath }, Notify);
    }
}
