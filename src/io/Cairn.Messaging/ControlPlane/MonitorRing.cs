using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps.Monitors;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Grpc.Net.Client;

namespace Cairn.Messaging.ControlPlane;

/// <summary>
/// The monitors that a session asks in turn. It starts with those in the configuration, and then uses those in the map. The configured ones
/// are asked again only when none of the map's answers.
/// </summary>
internal sealed class MonitorRing : IDisposable
{
    private readonly Lock _gate = new();
    private readonly EntityIdentity _identity;
    private readonly List<Monitor> _opened = [];
    private readonly Monitor[] _configured;
    private Monitor[] _members;
    private Monitor _current;
    private uint _version;
    private int _failures;

    public MonitorRing(IReadOnlyList<HostPort> configured, EntityIdentity identity)
    {
        _identity = identity;
        _members = _configured = [.. configured.Select(Open)];
        // Start at random, or all clients would load the first monitor of the list.
        _current = _members[Random.Shared.Next(_members.Length)];
    }

    public Monitor Current
    {
        get
        {
            lock (_gate)
            {
                return _current;
            }
        }
    }

    public IReadOnlyList<Monitor> All
    {
        get
        {
            lock (_gate)
            {
                return _members;
            }
        }
    }

    /// <summary>Takes the monitors of a newer map.</summary>
    public void Follow(MonitorMap monitors)
    {
        lock (_gate)
        {
            if (monitors.Version <= _version)
            {
                return;
            }

            _version = monitors.Version;
            _members = [.. monitors.Members.Select(m => Open(HostPort.Parse(m.Address)))];
            if (!_members.Contains(_current))
            {
                _current = _members[Random.Shared.Next(_members.Length)];
            }
        }
    }

    /// <summary>Notes that a monitor has answered.</summary>
    public void Trust(Monitor answered)
    {
        lock (_gate)
        {
            _failures = 0;
        }
    }

    /// <summary>Moves on to the next monitor, unless that has happened already.</summary>
    public void MoveOn(Monitor failed)
    {
        lock (_gate)
        {
            if (_current == failed)
            {
                Monitor[] next = ++_failures < _members.Length ? _members : [.. _members.Union(_configured)];
                _current = next[(Array.IndexOf(next, failed) + 1) % next.Length];
            }
        }
    }

    public void Dispose()
    {
        lock (_gate)
        {
            _opened.ForEach(static m => m.Channel.Dispose());
        }
    }

    // A channel is kept when its monitor goes: calls may still be under way, and it may come back.
    private Monitor Open(HostPort address)
    {
        if (_opened.Find(m => m.Address == address) is { } known)
        {
            return known;
        }

        GrpcChannel channel = GrpcChannels.Create(address, _identity, EntityType.Monitor);
        Monitor opened = new(address, channel, new MonitorService.MonitorServiceClient(channel));
        _opened.Add(opened);
        return opened;
    }

    internal sealed record Monitor(HostPort Address, GrpcChannel Channel, MonitorService.MonitorServiceClient Client);
}
