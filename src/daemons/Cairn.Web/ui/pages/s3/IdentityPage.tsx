import { ActionButton } from "../../actions/ActionButton";
import type { Api } from "../../api/types";
import { useQuery } from "../../api/useQuery";
import { Card } from "../../components/Card";
import { Facts } from "../../components/Facts";
import { Loaded } from "../../components/Loaded";
import { Page } from "../../components/Page";
import { formatTime } from "../../format";
import { linkTo } from "../../routes";

type Identity = Api["S3Identity"];

/** The segment of an address that precedes an identity. No bucket can have this name. */
export const IDENTITY_SEGMENT = "_identity";

const MISSING = "It does not exist, so all requests are denied.";

/** Links to the page about a user, a group or a role. */
export function IdentityLink({ kind, name }: { kind: string; name: string }) {
  return <a href={linkTo("s3", IDENTITY_SEGMENT, `${kind}/${name}`)}>{name}</a>;
}

/** The buttons that attach and detach a policy. Each identity has the form "user/alice". */
export function PolicyButtons({ identities }: { identities: string[] }) {
  const eachIdentity = identities.map((identity) => ({ identity }));
  return (
    <>
      <ActionButton id="s3-policy-attach" values={eachIdentity} />
      <ActionButton id="s3-policy-detach" values={eachIdentity} />
    </>
  );
}

/** Shows everything that gives rights to a user, a group or a role. */
export function IdentityPage({ name }: { name: string }) {
  const query = useQuery("/api/s3-identity", { name });
  return (
    <Page title={name} parent={{ title: "S3", href: linkTo("s3") }} actions={<PolicyButtons identities={[name]} />}>
      <Loaded query={query}>{(identity) => <IdentityDetails identity={identity} />}</Loaded>
    </Page>
  );
}

function IdentityDetails({ identity }: { identity: Identity }) {
  const { role, policies, keys = [], groups = [], missing_groups = [], members = [] } = identity;
  const userRights = identity.is_policy_only ? "Only what policies allow" : "Its own buckets, and what policies allow";
  return (
    <Card title="Rights">
      <Facts
        items={{
          Rights: identity.kind === "user" ? userRights : "What its policies allow",
          State: identity.is_suspended && "suspended",
          Groups: groups.join(", "),
          "Missing groups, which deny everything": missing_groups.join(", "),
          Members: members.join(", "),
          "Longest session": role && `${role.max_session_seconds} s`,
          "Owner of new buckets": role?.bucket_owner,
          "Sessions revoked up to": role?.revoked_before && formatTime(role.revoked_before),
        }}
      />
      {role && <PolicyDocument title="Trust policy" text={role.trust_policy} />}
      {policies.map((policy) => (
        <PolicyDocument key={getTitle(policy)} title={getTitle(policy)} text={policy.document ?? MISSING} />
      ))}
      {keys.map(
        (key) =>
          key.restriction && (
            <PolicyDocument key={key.id} title={`Restriction of the key ${key.id}`} text={key.restriction} />
          ),
      )}
    </Card>
  );
}

function getTitle(policy: Api["S3AppliedPolicy"]): string {
  const title = `${policy.is_inline ? "Inline policy" : "Policy"} ${policy.name}`;
  return policy.group ? `${title} of the group ${policy.group}` : title;
}

/** Shows the title of a policy, which expands to its text. */
export function PolicyDocument({ title, text }: { title: string; text: string }) {
  return (
    <details class="document">
      <summary>{title}</summary>
      <pre>{text}</pre>
    </details>
  );
}
