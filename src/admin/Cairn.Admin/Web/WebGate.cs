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
    private const int MaxPrintedNameLength = 100;

    private static readonly TimeSpan LinkLifetime = TimeSpan.FromMinutes(10);
    private static readonly TimeSpan MapPollInterval = TimeSpan.FromMilliseconds(50);

    private readonly EntityIdentity _identity;
    private readonly long _started;
    private readonly List<RedeemedLink> _redeemed = [];

    internal WebGate(EntityIdentity identity)
    {
        _identity = identity;
        _started = identity.Time.GetTimestamp();
    }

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
        LoginToken? link = LoginToken.Verify(token, _identity);
        if (link is null)
        {
            throw InvalidLink("is incomplete, or is for another cluster");
        }

        ThrowIfNotCurrent(link);

        // The user may not exist in a map that is older than the signer's.
        while (!HasEpoch(link.Epoch))
        {
            await Task.Delay(MapPollInterval, _identity.Time, cancellationToken);
        }

        WebUser user = Admit(link.User, link.Signer);

        // Revoking or removing a user raises the user's key generation, which invalidates earlier links.
        if (user.Generation != link.Generation)
        {
            throw InvalidLink("has been revoked");
        }

        RecordRedemption(link);
        return user;
    }

    /// <summary>Admits a user that the caller has authenticated.</summary>
    /// <exception cref="AdminException">The user cannot log in.</exception>
    public WebUser Admit(string user) => Admit(user, signer: null);

    /// <summary>
    /// Whether a session can continue. It ends with any change of the user's capabilities, and with any revocation.
    /// </summary>
    public bool IsAdmitted(WebUser user)
    {
        if (GetDenial(Map, user.Name, user.Signer) is not null)
        {
            return false;
        }

        return user == Describe(Map, user.Name, user.Signer);
    }

    /// <summary>Checks whether a user can log in to the console, according to a map.</summary>
    /// <param name="signer">The certificate with which a link was signed, or null.</param>
    /// <returns>Why the user cannot log in, or null.</returns>
    internal static string? GetDenial(OsdMap map, string user, Credential? signer = null)
    {
        if (!ClientCaps.Exists(map, user))
        {
            string printableName = PrintableText.Truncate(user, MaxPrintedNameLength);
            return $"{printableName} does not exist; create it with 'cairn auth add'";
        }

        // Users can sign links for themselves. Signing one for another user requires full access.
        string issuer = signer?.Name.ToString() ?? user;
        if (issuer != user && !HasFullAccess(map, issuer))
        {
            return $"{issuer} cannot create a login link for {user}; that requires the mon capability 'allow *'";
        }

        // The console makes its calls on behalf of the user, so its own client must be allowed to do that.
        if (MonCaps.GetActAsDenial(map, WebAdmin.Client, user) is not null)
        {
            return $"{user} is not allowed to log in to the console; run 'cairn web allow {user}'";
        }

        if (map.Blocklist.ContainsKey(user))
        {
            return $"{user} is blocklisted";
        }

        return signer?.GetRevocationReason(map);
    }

    private static bool HasFullAccess(OsdMap map, string client)
    {
        ClientCaps caps = ClientCaps.Get(map, client);
        return MonCaps.Parse(caps.Mon).Allows(Access.All);
    }

    private static WebUser Describe(OsdMap map, string user, Credential? signer)
    {
        ClientCaps caps = ClientCaps.Get(map, user);
        return new WebUser(user, caps.Mon, caps.Osd)
        {
            Signer = signer,
            Generation = map.Revocations.Generations.GetValueOrDefault(user),
        };
    }

    private static AdminException InvalidLink(string reason) =>
        new(ErrorCode.TokenInvalid, $"the login link {reason}; create another with 'cairn web login'");

    private WebUser Admit(string user, Credential? signer)
    {
        string? denial = GetDenial(Map, user, signer);
        if (denial is not null)
        {
            throw new AdminException(ErrorCode.PermissionDenied, denial);
        }

        return Describe(Map, user, signer);
    }

    private bool HasEpoch(uint epoch)
    {
        OsdMap? map = Sink.Map;
        return map is not null && map.Epoch.Value >= epoch;
    }

    private void ThrowIfNotCurrent(LoginToken link)
    {
        TimeProvider time = _identity.Time;
        TimeSpan age = time.GetUtcNow() - link.Issued;
        if (age < TimeSpan.Zero)
        {
            throw InvalidLink("is from a host whose clock is ahead");
        }

        // Used links are remembered only in memory, so one that is older than this process may have been used.
        if (age > LinkLifetime || age > time.GetElapsedTime(_started))
        {
            throw InvalidLink("has expired, or is older than the console");
        }
    }

    /// <summary>Remembers that a link has been used.</summary>
    /// <exception cref="AdminException">It has been used before, or its signer has used too many links.</exception>
    private void RecordRedemption(LoginToken link)
    {
        TimeProvider time = _identity.Time;
        lock (_redeemed)
        {
            // A link is remembered for twice its lifetime. RedeemAsync may wait for a cluster map after checking the
            // expiry, so a second request with the same link can arrive here after the link has expired.
            _redeemed.RemoveAll(used => time.GetElapsedTime(used.Timestamp) > 2 * LinkLifetime);

            if (_redeemed.Exists(used => used.Token.Nonce == link.Nonce))
            {
                throw InvalidLink("has already been used");
            }

            int usedBySigner = _redeemed.Count(used => used.Token.Signer.Name == link.Signer.Name);
            if (usedBySigner >= MaxLinksPerSigner)
            {
                throw new AdminException(
                    ErrorCode.LimitExceeded,
                    $"{link.Signer.Name} has logged in too often; try again later"
                );
            }

            _redeemed.Add(new RedeemedLink(link, time.GetTimestamp()));
        }
    }

    private readonly record struct RedeemedLink(LoginToken Token, long Timestamp);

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
    public bool IsReadOnly
    {
        get
        {
            MonCaps monCaps = MonCaps.Parse(Mon);
            if (monCaps.Allows(Access.Write) || monCaps.Has(~Role.Viewer))
            {
                return false;
            }

            return !OsdCaps.Parse(Osd).AllowsAnyObject(Access.Write);
        }
    }

    internal Credential? Signer { get; init; }

    internal uint Generation { get; init; }
}
