using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Messaging.ControlPlane;
using Cairn.Security;

namespace Cairn.Admin.Web;

/// <summary>
/// Decides who can log in to the console, and until when, from the latest map. It is thread-safe. It does not authorize
/// requests: the daemons do that, with the user's capabilities.
/// </summary>
public sealed class WebGate
{
    private const int MaxLinksPerSigner = 100;

    private static readonly TimeSpan LinkLifetime = TimeSpan.FromMinutes(10);

    private readonly EntityIdentity _identity;
    private readonly long _started;
    private readonly List<(LoginToken Token, long At)> _redeemed = [];

    internal WebGate(EntityIdentity identity) => (_identity, _started) = (identity, identity.Time.GetTimestamp());

    /// <summary>Raised for each map, so that a revocation is not missed even if the next map undoes it.</summary>
    public event Action? Changed
    {
        add => Sink.Changed += value;
        remove => Sink.Changed -= value;
    }

    internal LatestMap Sink { get; } = new();

    private OsdMap Map =>
        Sink.Map
        ?? throw new AdminException(
            ErrorCode.MonitorUnreachable,
            "the console has not reached a monitor since it started; see its log"
        );

    /// <summary>Admits the bearer of a link from <see cref="WebAdmin.CreateLoginLinkAsync"/>.</summary>
    /// <param name="token">The part of the link after "#login=".</param>
    /// <exception cref="AdminException">
    /// The link is invalid, has expired or has been used, or the user cannot log in.
    /// </exception>
    public async Task<WebUser> RedeemAsync(string token, CancellationToken cancellationToken = default)
    {
        static AdminException Refuse(string reason) =>
            new(ErrorCode.TokenInvalid, $"the login link {reason}; create another with 'cairn web login'");
        LoginToken link = LoginToken.Verify(token, _identity)
            ?? throw Refuse("is incomplete, or is for another cluster");
        TimeProvider time = _identity.Time;
        TimeSpan age = time.GetUtcNow() - link.Issued;

        // Used links are remembered only in memory, so one that is older than this process may have been used.
        if (age < TimeSpan.Zero || age > LinkLifetime || age > time.GetElapsedTime(_started))
        {
            throw Refuse(
                age < TimeSpan.Zero
                    ? "is from a host whose clock is ahead"
                    : "has expired, or is older than the console"
            );
        }

        while (!(Sink.Map?.Epoch.Value >= link.Epoch))
        {
            await Task.Delay(TimeSpan.FromMilliseconds(50), time, cancellationToken);
        }

        WebUser user =
            Admit(link.User, link.Signer) is var admitted && admitted.Generation == link.Generation
                ? admitted
                : throw Refuse("has been revoked");
        lock (_redeemed)
        {
            // Twice the lifetime, because another request with the same link may have been waiting for a map.
            _redeemed.RemoveAll(used => time.GetElapsedTime(used.At) > 2 * LinkLifetime);
            _redeemed.Add(
                _redeemed.Exists(used => used.Token.Nonce == link.Nonce) ? throw Refuse("has already been used")
                : _redeemed.Count(used => used.Token.Signer.Name == link.Signer.Name) >= MaxLinksPerSigner
                    ? throw new AdminException(
                        ErrorCode.LimitExceeded,
                        $"{link.Signer.Name} has logged in too often; try again later"
                    )
                : (link, time.GetTimestamp())
            );
        }

        return user;
    }

    /// <summary>Admits a user that the caller has authenticated.</summary>
    /// <exception cref="AdminException">The user cannot log in.</exception>
    public WebUser Admit(string user) => Admit(user, signer: null);

    /// <summary>
    /// Whether a session can continue. It ends with any change of the user's capabilities, and with any revocation.
    /// </summary>
    public bool IsAdmitted(WebUser user) =>
        GetDenial(Map, user.Name, user.Signer) is null && user == Describe(Map, user.Name, user.Signer);

    /// <param name="signer">The certificate with which a link was signed, or null.</param>
    /// <returns>Why the user cannot log in, or null.</returns>
    internal static string? GetDenial(OsdMap map, string user, Credential? signer = null)
    {
        string issuer = signer?.Name.ToString() ?? user;
        return !ClientCaps.Exists(map, user)
                ? $"{PrintableText.Truncate(user, 100)} does not exist; create it with 'cairn auth add'"
            : issuer != user && !MonCaps.Parse(ClientCaps.Get(map, issuer).Mon).Allows(Access.All)
                ? $"{issuer} cannot create a login link for {user}; that requires the mon capability 'allow *'"
            : MonCaps.GetActAsDenial(map, WebAdmin.Client, user) is not null
                ? $"{user} is not allowed to log in to the console; run 'cairn web allow {user}'"
            : map.Blocklist.ContainsKey(user) ? $"{user} is blocklisted"
            : signer?.GetRevocationReason(map);
    }

    private static WebUser Describe(OsdMap map, string user, Credential? signer) =>
        new(user, ClientCaps.Get(map, user).Mon, ClientCaps.Get(map, user).Osd)
        {
            Signer = signer,
            Generation = map.Revocations.Generations.GetValueOrDefault(user),
        };

    private WebUser Admit(string user, Credential? signer) =>
        GetDenial(Map, user, signer) is { } denial
            ? throw new AdminException(ErrorCode.PermissionDenied, denial)
            : Describe(Map, user, signer);

    internal sealed class LatestMap : IMapSink
    {
        public event Action? Changed;

        public OsdMap? Map { get; private set; }

        public void OnMap(OsdMap map)
        {
            Map = map;
            Changed?.Invoke();
        }
    }
}

/// <summary>A client that has logged in, with its capabilities at that time.</summary>
public sealed record WebUser(string Name, string Mon, string Osd)
{
    /// <summary>
    /// Whether it can read the cluster's status. The monitors give all such clients the same answers.
    /// </summary>
    public bool CanReadStatus => MonCaps.Parse(Mon).Allows(Access.Read);

    /// <summary>Whether its capabilities allow no change at all.</summary>
    public bool IsReadOnly =>
        MonCaps.Parse(Mon) is var mon
        && !mon.Allows(Access.Write)
        && !mon.Has(~Role.Viewer)
        && !OsdCaps.Parse(Osd).AllowsAnyObject(Access.Write);

    internal Credential? Signer { get; init; }

    internal uint Generation { get; init; }
}
