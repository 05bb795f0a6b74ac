using Cairn.Maps;
using Cairn.Maps.Auth;

namespace Cairn.Admin.Web;

/// <summary>
/// The clients that can log in to the console according to a map, and since when. It is immutable, and is computed from
/// the sequence of maps, so that a revocation has an effect even if a later map undoes it.
/// </summary>
internal sealed class AdmittedUsers
{
    private readonly Dictionary<string, Admission> _users;

    private AdmittedUsers(OsdMap map, Dictionary<string, Admission> users)
    {
        Map = map;
        _users = users;
    }

    public OsdMap Map { get; }

    /// <summary>Starts with the first map that the console has received.</summary>
    public static AdmittedUsers Create(OsdMap map) => new(map, List(map, sinceEpoch: 0));

    /// <summary>Returns the admission of a user, or null if that user cannot log in.</summary>
    public Admission? Find(string user) => _users.GetValueOrDefault(user);

    /// <summary>Returns the users according to the next map that the console has received.</summary>
    public AdmittedUsers Advance(OsdMap next)
    {
        // Anyone may have been denied in the maps that the console has missed.
        bool hasMissedMaps = next.Epoch.Value != Map.Epoch.Value + 1;
        if (hasMissedMaps)
        {
            return new AdmittedUsers(next, List(next, next.Epoch.Value));
        }

        if (HasSameAccess(next))
        {
            return new AdmittedUsers(next, _users);
        }

        Dictionary<string, Admission> users = [];
        foreach ((string name, Admission admission) in List(next, next.Epoch.Value))
        {
            Admission? previous = Find(name);
            users[name] = previous?.Rights == admission.Rights ? previous : admission;
        }

        return new AdmittedUsers(next, users);
    }

    private static Dictionary<string, Admission> List(OsdMap map, uint sinceEpoch)
    {
        Dictionary<string, Admission> users = [];
        foreach (string name in map.Auth.Keys.Append(ClientCaps.Administrator))
        {
            if (WebGate.GetDenial(map, name) is null)
            {
                users[name] = new Admission(GetRights(map, name), sinceEpoch);
            }
        }

        return users;
    }

    private static UserRights GetRights(OsdMap map, string user) =>
        new(
            ClientCaps.Get(map, user),
            CanManageAccess: MonCaps.GetGrantAsDenial(map, WebAdmin.Client, user) is null,
            Generation: map.Revocations.Generations.GetValueOrDefault(user),
            ConsoleGeneration: map.Revocations.Generations.GetValueOrDefault(WebAdmin.Client)
        );

    private bool HasSameAccess(OsdMap other) =>
        ReferenceEquals(Map.Auth, other.Auth)
        && ReferenceEquals(Map.Blocklist, other.Blocklist)
        && ReferenceEquals(Map.Revocations, other.Revocations);
}

/// <summary>A user's permission to log in. Any change of the user's rights replaces it with another.</summary>
/// <param name="SinceEpoch">The first of the maps in which the user has had these rights without interruption.</param>
internal sealed record Admission(UserRights Rights, uint SinceEpoch);

/// <param name="Generation">The user's oldest valid key generation, which any revocation or removal raises.</param>
/// <param name="ConsoleGeneration">The same for the console's own client.</param>
internal sealed record UserRights(ClientCaps Caps, bool CanManageAccess, uint Generation, uint ConsoleGeneration);
