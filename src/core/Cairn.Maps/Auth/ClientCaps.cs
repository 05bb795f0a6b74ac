namespace Cairn.Maps.Auth;

/// <summary>The capabilities of one client, as the administrator wrote them: <c>mon 'allow r' osd 'allow rw pool=x'</c>.</summary>
/// <remarks>
/// Capabilities are part of the OSDMap, so OSDs know them without asking anyone. Removing one takes effect at an epoch, like a blocklist
/// entry. A client's certificate proves who it is. Daemons need no capabilities. Source: Ceph documentation, "User management".
/// </remarks>
/// <param name="Mon">Empty: nothing.</param>
/// <param name="Osd">Empty: nothing.</param>
public sealed record ClientCaps(string Mon, string Osd)
{
    /// <summary>The client that grants capabilities to others. It has all of them, unless the map says otherwise.</summary>
    public const string Administrator = "client.admin";

    private const string Everything = "allow *";

    public static ClientCaps None { get; } = new("", "");

    private static ClientCaps All { get; } = new(Everything, Everything);

    /// <summary>A client's capabilities. An entity that the map does not name has none, except for the administrator.</summary>
    public static ClientCaps Of(OsdMap map, string entity) =>
        map.Auth.TryGetValue(entity, out ClientCaps? caps) ? caps : entity == Administrator ? All : None;
}
