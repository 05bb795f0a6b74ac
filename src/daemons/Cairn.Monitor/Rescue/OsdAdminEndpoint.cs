using Cairn.Configuration;

namespace Cairn.Monitor.Rescue;

/// <summary>An OSD that a recovery can query for its maps.</summary>
/// <param name="Name">The OSD's name, or the address as the administrator typed it if the name is unknown.</param>
/// <param name="Address">The address of the OSD's admin service.</param>
internal readonly record struct OsdAdminEndpoint(string Name, HostPort Address);
