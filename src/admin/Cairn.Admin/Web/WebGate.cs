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
    private const int MaxPrintedNameLength = 100;

    private static readonly TimeSpan MapPollInterval = TimeSpan.FromMilliseconds(50);

    private readonly EntityIdentity _identity;
    private readonly UsedLogins _used;

    internal WebGate(EntityIdentity identity)
    {
        _identity = identity;
        _used = new UsedLogins(identity.Time);
    }

    /// <summary>Raised for each map, which may have ended sessions.</summary>
    public event Action? Changed
    {
        add => Sink.Changed += value;
        remove => Sink.Changed -= value;
    }

    internal LatestMap Sink { get; } = new();

    private AdmittedUsers Users =>
        Sink.Users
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
        // This is read first, so that the session ends if the CAs change while the link is being verified.
        uint caVersion = _identity.TrustedCas.Version;
        LoginToken? link = LoginToken.Verify(token, _identity);
        if (link is null)
        {
            throw InvalidLink("is incomplete, or is for another cluster");
        }

        // The use is recorded before the wait, so that the number of waiting requests is limited too.
        string? problem = _used.TryUse(link.Signer, link.Nonce, link.Issued);
        if (problem is not null)
        {
            throw InvalidLink(problem);
        }

        // The user may not exist in a map that is older than the signer's.
        while (!HasEpoch(link.Epoch))
        {
            await Task.Delay(MapPollInterval, _identity.Time, cancellationToken);
        }

        // The generation also reveals a revocation from before the console's first map.
        WebUser user = Admit(link.User, link.Signer, caVersion);
        if (link.Epoch < user.Admission.SinceEpoch || link.Generation != user.Admission.Rights.Generation)
        {
            throw InvalidLink("has been revoked, because the rights of its user have changed");
        }

        return user;
    }

    /// <summary>Admits a user whom an identity provider has authenticated.</summary>
    /// <param name="nonce">Identifies the attempt to log in, which succeeds at most once.</param>
    /// <param name="started">When the attempt began. It expires after ten minutes.</param>
    /// <exception cref="AdminException">The attempt is expired or used, or the user cannot log in.</exception>
    public WebUser Admit(string user, string nonce, DateTimeOffset started)
    {
        WebUser admitted = Admit(user, signer: null, _identity.TrustedCas.Version);
        string? problem = _used.TryUse(new Credential(EntityName.Parse(user)), nonce, started);
        if (problem is not null)
        {
            throw new AdminException(ErrorCode.TokenInvalid, $"the attempt to log in as {user} {problem}");
        }

        return admitted;
    }

    /// <summary>
    /// Whether a session can continue. It ends with any change of the user's rights, and with the revocation of any key
    /// through which it was obtained: the one that signed the link, the console's, or a CA's.
    /// </summary>
    public bool IsAdmitted(WebUser user)
    {
        AdmittedUsers users = Users;
        if (users.Find(user.Name) != user.Admission)
        {
            return false;
        }

        // The monitors stop sending maps to a revoked key, so the console may learn of it only through its new key.
        if (user.ConsoleKeyId != _identity.Credential.KeyId || user.CaVersion != _identity.TrustedCas.Version)
        {
            return false;
        }

        return GetOwnDenial(users.Map) is null && GetDenial(users.Map, user.Name, user.Signer) is null;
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
            return $"{user} is not allowed to log in to the console; {GetAdvice(map, user)}";
        }

        string[] involved = [user, issuer, WebAdmin.Client];
        string? blocklisted = involved.FirstOrDefault(map.Blocklist.ContainsKey);
        if (blocklisted is not null)
        {
            return $"{blocklisted} is blocklisted";
        }

        return signer?.GetRevocationReason(map);
    }

    internal static bool HasFullAccess(OsdMap map, string client)
    {
        ClientCaps caps = ClientCaps.Get(map, client);
        return MonCaps.Parse(caps.Mon).Allows(Access.All);
    }

    private static string GetAdvice(OsdMap map, string user)
    {
        if (!HasFullAccess(map, user))
        {
            return $"run 'cairn web allow {user}'";
        }

        return $"it is an administrator, so {WebAdmin.OperatorAdvice}, or see 'cairn web allow {user} --help'";
    }

    private static AdminException InvalidLink(string reason) =>
        new(ErrorCode.TokenInvalid, $"the login link {reason}; create another with 'cairn web login'");

    private WebUser Admit(string user, Credential? signer, uint caVersion)
    {
        AdmittedUsers users = Users;
        string? denial = GetOwnDenial(users.Map) ?? GetDenial(users.Map, user, signer);
        if (denial is not null)
        {
            throw new AdminException(ErrorCode.PermissionDenied, denial);
        }

        Admission? admission = users.Find(user);
        Invariant.Require(admission is not null, "a user that is not denied is admitted");

        UserRights rights = admission.Rights;
        return new WebUser(user, rights.Caps.Mon, rights.Caps.Osd, rights.CanManageAccess)
        {
            Admission = admission,
            Signer = signer,
            ConsoleKeyId = _identity.Credential.KeyId,
            CaVersion = caVersion,
        };
    }

    private string? GetOwnDenial(OsdMap map)
    {
        bool isRevoked = _identity.Credential.GetRevocationReason(map) is not null;
        return isRevoked ? "the console's key has been revoked; run 'cairn web setup' on its host" : null;
    }

    private bool HasEpoch(uint epoch)
    {
        AdmittedUsers? users = Sink.Users;
        return users is not null && users.Map.Epoch.Value >= epoch;
    }

    internal sealed class LatestMap : IMapSink
    {
        public event Action? Changed;

        public AdmittedUsers? Users { get; private set; }

        public void OnMap(OsdMap map)
        {
            Users = Users is null ? AdmittedUsers.Create(map) : Users.Advance(map);
            Changed?.Invoke();
        }
    }
}

/// <summary>A client that has logged in, with its capabilities at that time.</summary>
/// <param name="CanManageAccess">Whether the console may create credentials and grant rights for it.</param>
public sealed record WebUser(string Name, string Mon, string Osd, bool CanManageAccess)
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

    /// <summary>Whether another login is that of the same client, with a link from the same certificate.</summary>
    public bool HasSameNameAndSigner(WebUser other) => Name == other.Name && Signer == other.Signer;

    internal Admission Admission { get; init; } = null!;

    /// <summary>The certificate that has signed the login link, or null after a single sign-on.</summary>
    internal Credential? Signer { get; init; }

    /// <summary>The ID of the key that the console had at the login.</summary>
    internal ulong ConsoleKeyId { get; init; }

    /// <summary>The version of the CAs that the console trusted at the login.</summary>
    internal uint CaVersion { get; init; }
}
