//! Changes a subscription, or sets its cursors (`protocol.md` §25.8).

use headwater_core::ids::SubscriptionName;
use headwater_core::refusal::{Refusal, SubscriptionRefusal};
use headwater_core::wire::query::ListingQuery;
use headwater_core::wire::subscription::SubscriptionBody;
use http::StatusCode;

use super::{read_body, with_links};
use crate::http::request::call::Call;
use crate::http::response::respond::{self, Answer};

/// `PATCH {subscriptions}/{id}`.
pub(in crate::http) async fn update(mut call: Call<'_>, name: SubscriptionName) -> Answer {
    let Call { app, head, .. } = call;
    let update = read_body(&mut call, &name, SubscriptionBody::update).await?;
    app.visible_subscription(head, &name).await?;
    if let Some(url) = &update.url {
        app.config.webhook_policy().check(url).map_err(SubscriptionRefusal::UrlRejected)?;
    }
    app.engine.update_subscription(&name, update, app.recording(head))?.wait().await??;
    app.settle_pending(&name).await;
    let shown = with_links(app, head, &name, ListingQuery::parse(None)?).await?;
    Ok(respond::json(StatusCode::OK, &shown))
}

/// `POST {subscriptions}/{id}/seek`.
pub(in crate::http) async fn seek(mut call: Call<'_>, name: SubscriptionName) -> Answer {
    let Call { app, head, .. } = call;
    let (cursors, incarnations) =
        read_body(&mut call, &name, |body| Ok((body.cursors()?, body.incarnations("cursors")?)))
            .await?;
    let check_bucket = app.same_bucket(name.bucket());
    app.visible_subscription(head, &name).await?;
    app.check_streams(head, cursors.iter().map(|(stream, _)| stream))?;
    let (positions, replaced) = app.locate(app.engine.prepare_seek(&cursors), incarnations).await?;
    if !replaced.is_empty() {
        return app.or_refuse(Err(Refusal::StreamReplaced)).await;
    }
    check_bucket()?;
    app.engine.seek(&name, positions, app.recording(head))?.wait().await??;
    Ok(respond::status(StatusCode::NO_CONTENT))
}
