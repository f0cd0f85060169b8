import { usePermissions } from "../api/permissions"
import { Link } from "../router"
import { Notice, Pairs } from "../ui/layout"
import { Name } from "../ui/text"

/** In place of a view that the credential may not use. */
export function Refused({ what, needs }: { what: string; needs: string }) {
  const { scopes } = usePermissions().me
  const pairs = {
    "It has": <Name text={scopes.join(" ") || "no scopes"} />,
    "It would need": <Name text={needs} />,
  }
  return (
    <div class="sheet">
      <Notice title={`Your key may not ${what}`}>
        <Pairs pairs={pairs} />
        <Link to="/-/sign-in">Use another key</Link>
      </Notice>
    </div>
  )
}
