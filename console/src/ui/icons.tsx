export const Logo = () => (
  <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">
    <circle cx="5.5" cy="6.5" r="3" />
    <path d="M8.5 6.5c9 0 2 11 13 11M11.5 9c1.5 4 0 10.5 2.5 13" />
  </svg>
)

export const HealthIcon = ({ isWell }: { isWell: boolean }) => (
  <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">
    {isWell && <circle cx="12" cy="12" r="9.5" />}
    <path d={isWell ? "M7.5 12.5l3 3 6-7" : "M12 3L22 20.5H2zM12 9.5v5M12 17.5v.1"} />
  </svg>
)
