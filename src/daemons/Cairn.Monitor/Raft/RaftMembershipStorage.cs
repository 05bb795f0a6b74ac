using System.Collections.Immutable;
using System.Net;
using DotNext.IO;
using DotNext.Net.Cluster.Consensus.Raft.Membership;

namespace Cairn.Monitor.Raft;

/// <summary>
/// Raft's membership list. It comes only from the monitors' state; a list that arrives with another monitor's snapshot
/// is ignored.
/// </summary>
internal sealed class RaftMembershipStorage(IEnumerable<EndPoint> members) : IClusterConfigurationStorage<EndPoint>
{
    private volatile Configuration _current = new([.. members]);

    public event Func<IClusterConfiguration<EndPoint>, CancellationToken, ValueTask>? ConfigurationChanged;

    /// <summary>Sets the members. Raft applies the change shortly afterward.</summary>
    public ValueTask SetAsync(IEnumerable<EndPoint> members, CancellationToken cancellationToken)
    {
        _current = new Configuration([.. members]);
        return ConfigurationChanged?.Invoke(_current, cancellationToken) ?? ValueTask.CompletedTask;
    }

    ValueTask<IClusterConfiguration<EndPoint>> IClusterConfigurationStorage<EndPoint>.LoadConfigurationAsync(
        CancellationToken token
    ) => new(_current);

    ValueTask<(IDataTransferObject Configuration, long Version)> IClusterConfigurationStorage.LoadConfigurationAsync(
        CancellationToken token
    ) => new((IDataTransferObject.Empty, 0));

    ValueTask<bool> IClusterConfigurationStorage.SaveConfigurationAsync<TConfiguration>(
        TConfiguration configuration,
        long configurationVersion,
        CancellationToken token
    ) => new(false);

    public void Dispose() => ConfigurationChanged = null;

    private sealed class Configuration(ImmutableHashSet<EndPoint> members) : IClusterConfiguration<EndPoint>
    {
        public IReadOnlySet<EndPoint> Members => members;

        bool IDataTransferObject.IsReusable => true;

        long? IDataTransferObject.Length => 0;

        public IClusterConfiguration<EndPoint> Add(EndPoint address) => new Configuration(members.Add(address));

        public IClusterConfiguration<EndPoint> Remove(EndPoint address) => new Configuration(members.Remove(address));

        ValueTask IDataTransferObject.WriteToAsync<TWriter>(TWriter writer, CancellationToken token) =>
            ValueTask.CompletedTask;
    }
}
