using System.Collections.Immutable;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Services;

/// <summary>The registered instances of services, such as S3 gateways and NBD servers.</summary>
/// <remarks>
/// The registry is replicated, so a service that dies together with the leader is still missed by the next one. It
/// changes only when a service starts, stops or falls silent. The periodic reports are kept in
/// <see cref="ServiceTracker"/>, and any report repairs a registration that is missing or outdated.
/// </remarks>
public sealed class ServiceRegistry
{
    /// <summary>The limit is per client, so that one cannot hide the services of another.</summary>
    public const int MaxInstancesPerClient = 256;

    private readonly ImmutableSortedDictionary<string, ServiceInstance> _byId;

    private ServiceRegistry(ImmutableSortedDictionary<string, ServiceInstance> byId) => _byId = byId;

    public static ServiceRegistry Empty { get; } =
        new(ImmutableSortedDictionary.Create<string, ServiceInstance>(StringComparer.Ordinal));

    /// <summary>All instances, in the order of their IDs.</summary>
    public IEnumerable<ServiceInstance> All => _byId.Values;

    /// <summary>Returns all instances in the order of listings: by kind, and then by host.</summary>
    public IEnumerable<ServiceInstance> List() =>
        All.OrderBy(static instance => instance.Kind).ThenBy(static instance => instance.Host, StringComparer.Ordinal);

    public ServiceInstance? Find(string id) => _byId.GetValueOrDefault(id);

    public int CountInstancesOf(string entity) => All.Count(instance => instance.Entity == entity);

    /// <summary>Whether the instance is already registered, or its client is below the limit.</summary>
    public bool HasRoomFor(ServiceInstance instance) =>
        _byId.ContainsKey(instance.Id) || CountInstancesOf(instance.Entity) < MaxInstancesPerClient;

    internal static ServiceRegistry Restore(IEnumerable<ServiceInstance> instances) =>
        new(instances.ToImmutableSortedDictionary(static i => i.Id, static i => i, StringComparer.Ordinal));

    internal ServiceRegistry With(ServiceInstance instance) => new(_byId.SetItem(instance.Id, instance));

    internal ServiceRegistry Without(string id) => new(_byId.Remove(id));
}
